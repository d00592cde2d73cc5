package network

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// movePoll is how often the command asks the manager to continue a move of the ingress network.
const movePoll = time.Second

func moveIngressCommand(p *command.Program) *cli.Command {
	var subnet string
	return &cli.Command{
		Name: "move-ingress", Usage: "Move the ingress network to another subnet, without removing services",
		Description: "The tasks with published ports, and those without a network, are replaced like in an update, " +
			"with each service's --update-order and so on. If the command is interrupted, run it again.",
		Flags: []cli.Flag{
			flags.String(&subnet, "subnet", "IPv4 subnet in CIDR format (default: a /20 that no node has a route to)"),
		},
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			return moveIngress(c.Context, p, node, subnet)
		}),
	}
}

func moveIngress(ctx context.Context, p *command.Program, node *client.Client, subnet string) error {
	for said := ""; ; {
		m, err := api.New(node).MoveIngress(ctx, subnet)
		if err != nil {
			return err
		}
		subnet = m.Subnet
		switch moving := strings.Join(m.Moving, ", "); {
		case len(m.Leaving) == 0:
			fmt.Fprintf(p.Out, "The ingress network has the subnet %s.\n", subnet)
			return nil
		case moving == "" && len(m.Staying) > 0:
			return fmt.Errorf("new tasks get addresses in %s, but %s is still in use: %s. Then run this command again",
				subnet, strings.Join(m.Leaving, ", "), health.OneLine(strings.Join(m.Staying, "; ")))
		case moving != "" && moving != said:
			said = moving
			fmt.Fprintf(p.Out, "Moving to %s: %s\n", subnet, moving)
		}
		if err := ctxtime.Sleep(ctx, movePoll); err != nil {
			return err
		}
	}
}
