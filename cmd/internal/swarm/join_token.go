package swarm

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/internal/ipaddr"
)

// JoinTokenCommand is `join-token` and `swarm join-token`.
func JoinTokenCommand(p *command.Program) *cli.Command {
	var quiet, rotate bool
	return &cli.Command{
		Name: "join-token", Usage: "Show the command that joins another machine to the swarm",
		ArgsUsage: "worker|manager",
		Flags: []cli.Flag{
			flags.Bool(&quiet, "quiet,q", "Print only the token"),
			flags.Bool(&rotate, "rotate", "Replace the token: the old one stops working, nodes that joined stay"),
		},
		Action: func(c *cli.Context) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			role := c.Args().First()
			if role != "worker" && role != "manager" {
				return command.UsageError(c.Command.HelpName, "unknown role %q: write worker or manager", role)
			}
			node, err := p.Client()
			if err != nil {
				return err
			}
			return joinToken(c.Context, p, node, role, quiet, rotate)
		},
	}
}

func joinToken(ctx context.Context, p *command.Program, node *client.Client, role string, quiet, rotate bool) error {
	if rotate {
		cluster, err := node.SwarmInspect(ctx)
		if err != nil {
			return err
		}
		err = node.SwarmUpdate(ctx, cluster.Version, cluster.Spec, swarm.UpdateFlags{
			RotateWorkerToken: role == "worker", RotateManagerToken: role == "manager",
		})
		if err != nil {
			return err
		}
		if !quiet {
			fmt.Fprintf(p.Out, "Successfully rotated %s join token.\n\n", role)
		}
	}
	join, err := command.ReadJoinInfo(ctx, node)
	if err != nil {
		return err
	}
	if quiet {
		fmt.Fprintln(p.Out, join.Token(role))
		return nil
	}
	join.Print(p.Out, role)
	own, _ := netip.ParseAddrPort(join.Addr)
	if hosts := p.SSHHosts(); len(hosts) > 0 && !ipaddr.IsPublic(own.Addr()) {
		if overSSH := command.ResolveSSH(ctx, hosts[0]).Addr(); ipaddr.IsPublic(overSSH) {
			fmt.Fprintf(p.Err, "note: %s is a private address. For machines in other networks, first run `meshswarm "+
				"node add --advertise-addr %s %s`\n", own.Addr(), overSSH, command.SSHAccount(hosts[0]))
		}
	}
	return nil
}
