package access

import (
	"fmt"
	"strings"
	"time"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

// listFlags are the flags NAME-add and NAME-rm.
type listFlags struct{ add, remove opts.ListOpts }

func newListFlags() *listFlags { return &listFlags{opts.NewListOpts(nil), opts.NewListOpts(nil)} }

func (l *listFlags) update() api.ListUpdate {
	return api.ListUpdate{Add: l.add.GetSlice(), Remove: l.remove.GetSlice()}
}

func lowerCase(list []string) (lower []string) {
	for _, text := range list {
		lower = append(lower, strings.ToLower(text))
	}
	return lower
}

// given returns the value of a flag, or nil if the user has left it out.
func given[T any](c *cli.Context, flag string, value T) *T {
	if !c.IsSet(flag) {
		return nil
	}
	return &value
}

func updateCommand(p *command.Program) *cli.Command {
	var validity, sleep time.Duration
	var memory opts.MemBytes
	var egress publicOnly
	var logs, exec, removeVolumes, force bool
	stacks, domains, constraints := newListFlags(), newListFlags(), newListFlags()
	return &cli.Command{
		Name: "update", Usage: "Renew a user's access, or change what they may do", ArgsUsage: "NAME",
		Description: "The user's file stays valid, even if the access has already expired. To take a right away, " +
			"write its flag as --exec=false.",
		Flags: []cli.Flag{
			flags.List(&constraints.add, "constraint-add", "Add a placement constraint for a deployer's stacks"),
			flags.List(&constraints.remove, "constraint-rm", "Remove a placement constraint"),
			flags.List(&domains.add, "domain-add", "Add a host that a deployer may give to sites"),
			flags.List(&domains.remove, "domain-rm", "Remove a host; sites that have it keep it"),
			flags.Var(&egress, "egress", egressUsage),
			flags.Bool(&exec, "exec", "Allow a viewer to run commands in tasks"),
			flags.Var((*expiry)(&validity), "expiry", "Time from now after which the access expires, such as 90d"),
			flags.Bool(&force, "force", forceUsage),
			flags.Var(&memory, "limit-memory", memoryUsage+"; 0 for none"),
			flags.Bool(&logs, "logs", "Allow a viewer to read the logs of tasks"),
			flags.Bool(&removeVolumes, "remove-volumes", removeVolumesUsage),
			flags.Duration(&sleep, "sleep", sleepUsage+"; 0 for no limit"),
			flags.List(&stacks.add, "stack-add", "Add a stack or a pattern to a deployer"),
			flags.List(&stacks.remove, "stack-rm", "Remove a stack or a pattern"),
		},
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			if c.NumFlags() == 0 {
				return command.UsageError(c.Command.HelpName, "say what to change, such as --expiry 2160h")
			}
			update := api.AccessUpdate{
				Validity: given(c, "expiry", validity), Logs: given(c, "logs", logs), Exec: given(c, "exec", exec),
				Stacks: stacks.update(), Constraints: constraints.update(), Force: force,
				Memory:        given(c, "limit-memory", memory.Value()),
				PublicOnly:    given(c, "egress", bool(egress)),
				Sleep:         given(c, "sleep", sleep),
				RemoveVolumes: given(c, "remove-volumes", removeVolumes),
			}
			update.Domains.Add = lowerCase(domains.add.GetSlice())
			update.Domains.Remove = lowerCase(domains.remove.GetSlice())
			done, err := api.New(node).UpdateUser(c.Context, c.Args().First(), update)
			if err != nil {
				return err
			}
			p.Warn(done.Warnings)
			fmt.Fprintln(p.Out, done.User.Name)
			return nil
		}),
	}
}
