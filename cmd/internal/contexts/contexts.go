// Package contexts has the commands that select the current swarm among the docker command's contexts. They never
// change the docker command's own current context, or a context that was not made for a swarm.
package contexts

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// Command is `context`.
func Command(p *command.Program) *cli.Command {
	type withArgs func(*command.Program, []string) error
	action := func(check func(*cli.Context, int) error, n int, do withArgs) cli.ActionFunc {
		return func(c *cli.Context) error {
			if err := check(c, n); err != nil {
				return err
			}
			return do(p, c.Args().Slice())
		}
	}
	return &cli.Command{
		Name: "context", Usage: "Choose the swarm that commands talk to",
		Subcommands: []*cli.Command{{
			Name: "create", Usage: "Save the ssh addresses of a swarm's managers, or replace them",
			ArgsUsage: "NAME ssh://USER@MACHINE...", Action: action(command.MinArgs, 2, create),
		}, {
			Name: "ls", Aliases: []string{"list"}, Usage: "List contexts; * marks the one that commands use",
			Action: action(func(c *cli.Context, _ int) error { return command.NoArgs(c) }, 0, list),
		}, {
			Name: "rm", Aliases: []string{"remove"}, Usage: "Remove contexts; their swarms keep running",
			ArgsUsage: "NAME...",
			Action:    action(command.MinArgs, 1, remove),
		}, {
			Name: "use", Usage: `Make a context the current swarm; "default" selects none`, ArgsUsage: "NAME",
			Action: action(command.ExactArgs, 1, use),
		}},
	}
}

func create(p *command.Program, args []string) error {
	name := args[0]
	if c, err := command.ReadContext(name); err == nil && len(command.SSHManagers(c)) == 0 {
		return fmt.Errorf("there is a context %q of another kind: choose another name", name)
	}
	if err := command.WriteContext(name, "", args[1:]); err != nil {
		return err
	}
	fmt.Fprintln(p.Out, name)
	return nil
}

func list(p *command.Program, _ []string) error {
	all, err := command.ContextStore().List()
	if err != nil {
		return fmt.Errorf("read the contexts: %w", err)
	}
	rows := [][]string{{command.NoContext, "this account's node"}}
	if p.Laptop {
		rows[0][1] = "no swarm"
	}
	for _, meta := range all {
		c, err := command.ReadContext(meta.Name)
		if err != nil {
			return err
		}
		hosts := command.SSHManagers(c)
		if hosts == nil {
			hosts = []string{c.Endpoints[access.DockerEndpoint].Host}
		}
		rows = append(rows, []string{c.Name, strings.Join(hosts, ", ")})
	}
	used := p.ContextName()
	if used == "" && (!p.NamesNode() || p.Context == command.NoContext) {
		used = command.NoContext
	}
	if i := slices.IndexFunc(rows, func(row []string) bool { return row[0] == used }); i >= 0 {
		rows[i][0] += " *"
	} else if used != "" {
		fmt.Fprintf(p.Err, "warning: context %q is gone: choose another with `meshswarm context use`\n", used)
	}
	w := tabwriter.NewWriter(p.Out, 10, 1, 3, ' ', 0)
	fmt.Fprintln(w, "NAME\tADDRESS")
	for _, row := range rows {
		fmt.Fprintln(w, strings.Join(row, "\t"))
	}
	return w.Flush()
}

func remove(p *command.Program, names []string) error {
	return p.ForEachName(names, func(name string) error {
		c, err := command.ReadContext(name)
		if err != nil {
			return err
		}
		if len(c.Metadata.Managers) == 0 {
			return fmt.Errorf("context %q was not made by meshswarm: use `docker context rm`", name)
		}
		if p.CurrentSwarm() == name {
			if err := p.UseContext(command.NoContext); err != nil {
				return err
			}
		}
		return command.ContextStore().Remove(name)
	})
}

func use(p *command.Program, args []string) error {
	name := args[0]
	if name != command.NoContext {
		if _, err := command.ReadContext(name); err != nil {
			return err
		}
		if command.HasNode() {
			return fmt.Errorf("this account has a node (%s), and commands always go to it: use --context %s",
				command.DefaultDataDir(), name)
		}
	}
	if err := p.UseContext(name); err != nil {
		return err
	}
	fmt.Fprintln(p.Out, name)
	if p.NamesNode() || p.ContextName() != p.CurrentSwarm() {
		fmt.Fprintf(p.Err, "warning: commands still go to %s while %s or %s is set\n", p.Address(), command.HostEnv,
			command.ContextEnv)
	}
	return nil
}
