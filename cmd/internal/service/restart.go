package service

import (
	"fmt"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/state"
)

func restartCommand(p *command.Program) *cli.Command {
	var detach, quiet bool
	return &cli.Command{
		Name: "restart", Usage: "Replace all tasks of a service, like an update", ArgsUsage: "SERVICE [SERVICE...]",
		Description: "The same as `meshswarm service update --force`: the service's --update-* flags say how many " +
			"tasks at once, and in which order.",
		Flags: []cli.Flag{
			flags.Bool(&detach, "detach,d", detachUsage),
			flags.Bool(&quiet, "quiet,q", "Print no progress"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if err := converge.Check(c.Context, node, detach); err != nil {
				return err
			}

			for _, name := range c.Args().Slice() {
				service, err := NamesHere(p, node).service(c.Context, name)
				if err != nil {
					return err
				}
				if service.Spec.Labels[state.LabelStackState] == state.StackStopped {
					return fmt.Errorf("service %s is stopped with its stack: `meshswarm stack start %s` starts it",
						service.Spec.Name, service.Spec.Labels[state.LabelStack])
				}

				service.Spec.TaskTemplate.ForceUpdate++
				done, err := node.ServiceUpdate(c.Context, service.ID, service.Version, service.Spec,
					swarm.ServiceUpdateOptions{
						RegistryAuthFrom: swarm.RegistryAuthFromSpec,
					})
				if err != nil {
					return err
				}
				p.Warn(done.Warnings)
				fmt.Fprintln(p.Out, name)
				if detach {
					continue
				}
				what := converge.Options{Change: api.AfterUpdate, Quiet: quiet, OwnSpec: true}
				if err := converge.Wait(c.Context, p, node, service.ID, what); err != nil {
					return err
				}
			}
			return nil
		}),
	}
}
