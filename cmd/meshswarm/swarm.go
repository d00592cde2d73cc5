package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"
)

// swarmCommand has Docker's commands for a node's membership, and for the swarm as a whole. They need a running node.
// `up` does both in one step.
func (p *program) swarmCommand() *cli.Command {
	token := p.joinTokenCommand()
	token.Usage = "Manage join tokens"
	return &cli.Command{Name: "swarm", Usage: "Manage Swarm", Subcommands: []*cli.Command{
		p.swarmInit(), p.swarmJoin(), token, p.swarmLeave(), p.swarmUnlock(), p.swarmUnlockKey(),
		p.swarmUpdate(), p.swarmCA(),
	}}
}

// joinFlags are the flags of a node that creates or joins a swarm.
type joinFlags struct{ listenAddr, advertiseAddr, dataPathAddr, availability string }

func (e *joinFlags) flags() []cli.Flag {
	return []cli.Flag{
		flagString(&e.advertiseAddr, "advertise-addr", `Advertised address (format: "<ip|interface>[:port]")`),
		flagString(&e.availability, "availability", `Availability of the node ("active", "pause", "drain")`),
		flagString(&e.dataPathAddr, "data-path-addr",
			`Address or interface to use for data path traffic (format: "<ip|interface>")`),
		flagString(&e.listenAddr, "listen-addr",
			`Listen address (format: "<ip|interface>[:port]"; default: that of the node, or all and port `+
				controlPort+")"),
	}
}

func (e *joinFlags) check() (swarm.NodeAvailability, error) {
	switch a := swarm.NodeAvailability(strings.ToLower(e.availability)); a {
	case "", swarm.NodeAvailabilityActive, swarm.NodeAvailabilityPause, swarm.NodeAvailabilityDrain:
		return a, nil
	}
	return "", fmt.Errorf("invalid availability %q, only active, pause and drain are supported", e.availability)
}

func (p *program) swarmInit() *cli.Command {
	var e joinFlags
	var spec swarmSpec
	var force bool
	var port, mask uint64
	pools := opts.NewListOpts(nil)
	flags := append(e.flags(), spec.flags()...)
	return &cli.Command{
		Name: "init", Usage: "Initialize a swarm",
		Flags: append(flags,
			flagBool(&spec.autolock, "autolock", "Enable manager autolocking (requiring an unlock key to start a "+
				"stopped manager)"),
			flagUint(&port, "data-path-port", "Port number to use for data path traffic (1024 - 49151; default: that "+
				"of the node, or 4789)"),
			flagList(&pools, "default-addr-pool", "Default address pool in CIDR format (default 10.232.0.0/13)"),
			flagUint(&mask, "default-addr-pool-mask-length", "Default address pool subnet mask length (default 24)"),
			flagBool(&force, "force-new-cluster", "Force create a new cluster from current state"),
		),
		Action: p.onInactiveNode(func(c *cli.Context, node *client.Client) error {
			availability, err := e.check()
			if err != nil {
				return err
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
			id, err := node.SwarmInit(c.Context, req)
			if err != nil {
				return err
			}
			fmt.Fprintf(p.out, "Swarm initialized: current node (%s) is now a manager.\n\n", id)
			join, err := readJoinInfo(c.Context, node)
			if err != nil {
				return err
			}
			join.print(p.out, "worker")
			fmt.Fprintln(p.out, "To add a manager to this swarm, run 'meshswarm join-token manager' and follow the "+
				"instructions.")
			if spec.autolock {
				fmt.Fprintln(p.out)
				return p.showUnlockKey(c.Context, node)
			}
			return nil
		}),
	}
}

func (p *program) swarmJoin() *cli.Command {
	var e joinFlags
	var token, tokenFile string
	return &cli.Command{
		Name: "join", Usage: "Join a swarm as a node and/or manager", ArgsUsage: "HOST:PORT",
		Flags: append(e.flags(),
			flagString(&token, "token", "Token for entry into the swarm"),
			flagString(&tokenFile, "token-file", "File with the token, - for standard input (other accounts on this "+
				"machine can read the value of --token for a moment)"),
		),
		Action: func(c *cli.Context) error {
			if err := exactArgs(c, 1); err != nil {
				return err
			}
			availability, err := e.check()
			if err != nil {
				return err
			}
			token, err := readToken(token, tokenFile, p.in)
			if err != nil {
				return err
			}
			return p.onInactiveNode(func(c *cli.Context, node *client.Client) error {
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
				fmt.Fprintf(p.out, "This node joined a swarm as a %s.\n", role)
				return nil
			})(c)
		},
	}
}

// onInactiveNode is the action of a command for a node without a swarm. Its error suggests `up --no-swarm`, because
// `up` alone would create a swarm.
func (p *program) onInactiveNode(do func(c *cli.Context, node *client.Client) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		if c.Command.ArgsUsage == "" {
			if err := noArgs(c); err != nil {
				return err
			}
		}
		node, err := p.client()
		if err != nil {
			return err
		}
		if _, err := node.Ping(c.Context); client.IsErrConnectionFailed(err) && !os.IsPermission(err) {
			return fmt.Errorf("no meshswarm node answers at %s: start one with `meshswarm up --no-swarm`, or create "+
				"or join a swarm at the same time with `meshswarm up`", p.address())
		}
		return do(c, node)
	}
}

func (p *program) swarmLeave() *cli.Command {
	var force bool
	return &cli.Command{
		Name: "leave", Usage: "Leave the swarm",
		Description: "The node continues without a swarm. `meshswarm leave` also stops it.",
		Flags:       []cli.Flag{flagBool(&force, "force,f", "Force this node to leave the swarm, ignoring warnings")},
		Action: p.onNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			if err := node.SwarmLeave(c.Context, force); err != nil {
				return err
			}
			fmt.Fprintln(p.out, "Node left the swarm.")
			return nil
		}),
	}
}

// onNodeWithoutArgs is the action of a command without arguments that needs a client of the node.
func (p *program) onNodeWithoutArgs(do func(c *cli.Context, node *client.Client) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		if err := noArgs(c); err != nil {
			return err
		}
		return p.onNode(0, do)(c)
	}
}
