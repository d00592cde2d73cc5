package service

import (
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

// PsAllCommand is `service ps`. Without a service it lists the tasks of the whole swarm.
func PsAllCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	var all bool
	return &cli.Command{
		Name: "ps", Usage: "List the tasks of the swarm, or those of some services", ArgsUsage: "[SERVICE...]",
		Description: "Without a service it lists the tasks that should run now. With services it also lists earlier " +
			"ones, as `service ps` does. It also takes a stack, or a service's name in its Compose file.",
		Flags: append(list.Flags("Only display task IDs"), list.TruncFlag(), list.ResolveFlag(),
			flags.Bool(&all, "all,a", "Also list tasks that have ended")),
		Action: p.OnNode(0, func(c *cli.Context, node *client.Client) error {
			if c.Args().Present() {
				return servicesTasks(c.Context, p, node, &list, c.Args().Slice(), true)
			}
			filter := list.Filter.Value()
			if !all && !filter.Contains("desired-state") {
				filter.Add("desired-state", "running")
				filter.Add("desired-state", "ready") // those of a service that crashes wait here most of the time
			}
			if err := ResolveNodeFilter(c.Context, node, filter); err != nil {
				return err
			}
			tasks, err := node.TaskList(c.Context, swarm.TaskListOptions{Filters: filter})
			if err != nil {
				return err
			}
			return PrintTasks(c.Context, p, node, &list, tasks)
		}),
	}
}
