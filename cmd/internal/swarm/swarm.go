package swarm

import (
	"fmt"
	"os"
	"strings"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

// Command is `swarm`: Docker's commands for a node's membership, and for the swarm as a whole. They need a running
// node, whereas `up` starts a node and creates or joins a swarm in one step.
func Command(p *command.Program) *cli.Command {
	token := JoinTokenCommand(p)
	token.Usage = "Print or replace the tokens with which nodes join"
	return &cli.Command{Name: "swarm", Usage: "Create, join, change and leave a swarm", Subcommands: []*cli.Command{
		initCommand(p), joinCommand(p), token, leaveCommand(p), unlockCommand(p), unlockKeyCommand(p),
		updateCommand(p), caCommand(p), takeOverCommand(p),
	}}
}

// joinFlags are the flags of a node that creates or joins a swarm.
type joinFlags struct{ listenAddr, advertiseAddr, dataPathAddr, availability string }

func (e *joinFlags) flags() []cli.Flag {
	return []cli.Flag{
		flags.String(&e.advertiseAddr, "advertise-addr",
			"Where other nodes reach this one (IP or interface, with or without :PORT)"),
		flags.String(&e.availability, "availability",
			`Whether it runs tasks: "active", "pause" (no new ones) or "drain"`),
		flags.String(&e.dataPathAddr, "data-path-addr", "Address or interface for the mesh"),
		flags.String(&e.listenAddr, "listen-addr",
			"IP or interface of the control port, with or without :PORT (default: the node's, or all and port "+
				command.ControlPort+")"),
	}
}

func (e *joinFlags) check() (swarm.NodeAvailability, error) {
	switch a := swarm.NodeAvailability(strings.ToLower(e.availability)); a {
	case "", swarm.NodeAvailabilityActive, swarm.NodeAvailabilityPause, swarm.NodeAvailabilityDrain:
		return a, nil
	}
	return "", fmt.Errorf("invalid availability %q, only active, pause and drain are supported", e.availability)
}

func initCommand(p *command.Program) *cli.Command {
	var e joinFlags
	var spec swarmSpec
	var force, acceptLoss bool
	var port, mask uint64
	pools := opts.NewListOpts(nil)
	own := append(e.flags(), spec.flags()...)
	return &cli.Command{
		Name: "init", Usage: "Start a new swarm, with this node as its manager",
		Flags: append(own,
			flags.Bool(&acceptLoss, "accept-loss",
				"With --force-new-cluster: drop the changes that cannot be read from a damaged state, without asking"),
			flags.Bool(&spec.autolock, "autolock", "Make managers ask for the unlock key at each start"),
			flags.Uint(&port, "data-path-port",
				"UDP port of the mesh, from 1024 to 49151 (default: the node's port, or 4789)"),
			flags.List(&pools, "default-addr-pool", "CIDR for the subnets of networks (default 10.232.0.0/13)"),
			flags.Uint(&mask, "default-addr-pool-mask-length", "Prefix length of these subnets (default 24)"),
			flags.Bool(&force, "force-new-cluster", "Continue as the only manager, with this node's state"),
		),
		Action: onInactiveNode(p, func(c *cli.Context, node *client.Client) error {
			availability, err := e.check()
			if err != nil {
				return err
			}
			if acceptLoss && !force {
				return command.UsageError(c.Command.HelpName, "--accept-loss needs --force-new-cluster")
			}
			req := swarm.InitRequest{
				ListenAddr:       e.listenAddr,
				AdvertiseAddr:    e.advertiseAddr,
				DataPathAddr:     e.dataPathAddr,
				DataPathPort:     uint32(port),
				DefaultAddrPool:  pools.GetSlice(),
				SubnetSize:       uint32(mask),
				Availability:     availability,
				ForceNewCluster:  force,
				AutoLockManagers: spec.autolock,
			}
			if err := spec.change(c, &req.Spec); err != nil {
				return err
			}
			if acceptLoss {
				req = acceptingLoss(req)
			}
			id, err := initSwarm(c.Context, p, node, req)
			if err != nil {
				return err
			}
			fmt.Fprintf(p.Out, "Swarm initialized: current node (%s) is now a manager.\n\n", id)
			join, err := command.ReadJoinInfo(c.Context, node)
			if err != nil {
				return err
			}
			join.Print(p.Out, "worker")
			fmt.Fprintln(p.Out, "To add a manager to this swarm, run 'meshswarm join-token manager' and follow the "+
				"instructions.")
			if spec.autolock {
				fmt.Fprintln(p.Out)
				return showUnlockKey(c.Context, p, node)
			}
			return nil
		}),
	}
}

func joinCommand(p *command.Program) *cli.Command {
	var e joinFlags
	var token, tokenFile string
	return &cli.Command{
		Name: "join", Usage: "Make this node a member of a swarm", ArgsUsage: "HOST:PORT",
		Flags: append(e.flags(),
			flags.String(&token, "token", "Join token, of a worker or a manager"),
			flags.String(&tokenFile, "token-file", "File with the token, - for standard input (other accounts on this "+
				"machine can read the value of --token for a moment)"),
		),
		Action: func(c *cli.Context) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			availability, err := e.check()
			if err != nil {
				return err
			}
			token, err := command.ReadToken(token, tokenFile, p.In)
			if err != nil {
				return err
			}
			return onInactiveNode(p, func(c *cli.Context, node *client.Client) error {
				err := node.SwarmJoin(c.Context, swarm.JoinRequest{
					ListenAddr:    e.listenAddr,
					AdvertiseAddr: e.advertiseAddr,
					DataPathAddr:  e.dataPathAddr,
					Availability:  availability,
					RemoteAddrs:   []string{c.Args().First()},
					JoinToken:     token,
				})
				if err != nil {
					return err
				}
				info, err := node.Info(c.Context)
				if err != nil {
					return err
				}
				role := "worker"
				if info.Swarm.ControlAvailable {
					role = "manager"
				}
				fmt.Fprintf(p.Out, "This node joined a swarm as a %s.\n", role)
				return nil
			})(c)
		},
	}
}

// onInactiveNode is the action of a command for a node without a swarm. Its error suggests `up --no-swarm`, because
// `up` alone would create a swarm.
func onInactiveNode(p *command.Program, do func(c *cli.Context, node *client.Client) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		if c.Command.ArgsUsage == "" {
			if err := command.NoArgs(c); err != nil {
				return err
			}
		}
		node, err := p.Client()
		if err != nil {
			return err
		}
		if _, err := node.Ping(c.Context); client.IsErrConnectionFailed(err) && !os.IsPermission(err) {
			if p.Laptop || !strings.HasPrefix(p.Address(), "unix://") {
				return err // it says what is wrong with the path to another machine
			}
			return fmt.Errorf("no meshswarm node answers at %s: start one with `meshswarm up --no-swarm`, or create "+
				"or join a swarm at the same time with `meshswarm up`", p.Address())
		}
		return do(c, node)
	}
}

func leaveCommand(p *command.Program) *cli.Command {
	var force bool
	return &cli.Command{
		Name: "leave", Usage: "Remove this node from its swarm",
		Description: "The node continues without a swarm. `meshswarm leave` also stops it.",
		Flags:       []cli.Flag{flags.Bool(&force, "force,f", "Leave even if the swarm needs this manager")},
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			if err := node.SwarmLeave(c.Context, force); err != nil {
				return err
			}
			fmt.Fprintln(p.Out, "Node left the swarm.")
			return nil
		}),
	}
}
