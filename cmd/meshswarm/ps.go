package main

import (
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"
)

// psCommand is `service ps`. Without a service it lists the tasks of the whole swarm.
func (p *program) psCommand() *cli.Command {
	var list listFlags
	var all bool
	return &cli.Command{
		Name: "ps", Usage: "List the tasks of the swarm, or those of some services", ArgsUsage: "[SERVICE...]",
		Description: "Without a service it lists the tasks that should run now. With services it also lists earlier " +
			"ones, as `service ps` does. It also takes a stack, or a service's name in its Compose file.",
		Flags: append(list.flags("Only display task IDs"), list.truncFlag(), list.resolveFlag(),
			flagBool(&all, "all,a", "Also list tasks that have ended")),
		Action: p.onNode(0, func(c *cli.Context, node *client.Client) error {
			if c.Args().Present() {
				return p.servicesTasks(c.Context, node, &list, c.Args().Slice(), true)
			}
			filter := list.filter.Value()
			if !all && !filter.Contains("desired-state") {
				filter.Add("desired-state", "running")
				filter.Add("desired-state", "ready") // those of a service that crashes wait here most of the time
			}
			if err := resolveNodeFilter(c.Context, node, filter); err != nil {
				return err
			}
			tasks, err := node.TaskList(c.Context, swarm.TaskListOptions{Filters: filter})
			if err != nil {
				return err
			}
			return p.printTasks(c.Context, node, &list, tasks)
		}),
	}
}
