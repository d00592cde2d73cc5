package service

import (
	"cmp"
	"context"
	"fmt"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

func rebalanceCommand(p *command.Program) *cli.Command {
	var detach, quiet bool
	return &cli.Command{
		Name: "rebalance", Usage: "Spread a service's tasks evenly over the nodes, with as few moves as possible",
		ArgsUsage: "SERVICE",
		Description: "Swarm places tasks when they start, and never moves them: a node that joins or returns later " +
			"gets none.\n" +
			"This command moves tasks until the nodes that can run the service (and the branches of its placement " +
			"preferences)\n" +
			"differ by one task at most. It moves them like an update, with the service's --update-parallelism, " +
			"--update-order,\n" +
			"--update-delay and so on. With the label meshswarm.rebalance=auto this happens automatically.",
		Flags: []cli.Flag{
			flags.Bool(&detach, "detach,d", "Do not wait until the tasks have moved"),
			flags.Bool(&quiet, "quiet,q", "Print no progress"),
		},
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			return rebalance(c.Context, p, node, c.Args().First(), detach, quiet)
		}),
	}
}

func rebalance(ctx context.Context, p *command.Program, node *client.Client, name string, detach, quiet bool) error {
	service, err := NamesHere(p, node).service(ctx, name)
	if err != nil {
		return err
	}
	if err := converge.Check(ctx, node, detach); err != nil {
		return err
	}
	planned, err := api.New(node).Rebalance(ctx, service.ID)
	if err != nil {
		return err
	}
	if len(planned.Moves) == 0 {
		fmt.Fprintf(p.Out, "%s is already balanced\n", service.Spec.Name)
		return nil
	}
	nodes, err := node.NodeList(ctx, swarm.NodeListOptions{})
	if err != nil {
		return err
	}
	for _, m := range planned.Moves {
		fmt.Fprintf(p.Out, "%s.%d leaves %s\n", service.Spec.Name, m.Slot, distinctName(nodes, m.From))
	}
	if detach {
		return nil
	}
	what := converge.Options{Change: api.AfterRebalance, Quiet: quiet, Moves: planned.Moves}
	return converge.Wait(ctx, p, node, service.ID, what)
}

// distinctName returns a node's host name, or its ID if several nodes have that name.
func distinctName(nodes []swarm.Node, id string) string {
	names, count := map[string]string{}, map[string]int{}
	for _, n := range nodes {
		names[n.ID] = n.Description.Hostname
		count[n.Description.Hostname]++
	}

	if count[names[id]] > 1 {
		return formatter.TruncateID(id)
	}
	return cmp.Or(names[id], formatter.TruncateID(id))
}
