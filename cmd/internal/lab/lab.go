// Package lab runs complete nodes as processes of one machine, for trying, teaching and testing. It starts the same
// "up" as a user would, and manages the nodes through their sockets. It needs Linux.
package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"text/tabwriter"

	"github.com/docker/cli/opts"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/local"
)

// Command is `lab`.
func Command(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "lab", Usage: "Run several nodes on this machine, for trying, teaching and testing",
		Subcommands: []*cli.Command{upCommand(p), psCommand(p), downCommand(p), killCommand(p), startCommand(p)},
	}
}

func flagLabDir(dir *string) cli.Flag {
	*dir = command.DefaultLabDir()
	return flags.String(dir, "dir", "Directory of the lab")
}

// What inLab does about a directory without a lab.
const (
	createIfMissing = true
	mustExist       = false
)

// inLab opens the lab for one command.
func inLab(dir string, create bool, do func(l *lab) error) error {
	l, err := openLab(dir, create)
	if err != nil {
		return err
	}
	defer l.close()
	return do(l)
}

func upCommand(p *command.Program) *cli.Command {
	var dir, dockerHost, runtime, ociRuntime, taskDevice string
	nodes, managers, logLevel := uint64(3), uint64(1), "info"
	var metrics bool
	labels, resources := opts.NewListOpts(nil), opts.NewListOpts(nil)
	return &cli.Command{
		Name: "up", Usage: "Start the nodes and wait until all are ready",
		Description: "Node i listens on 127.0.0.i: its control port 2377, the mesh, and published ports.\n" +
			"If the lab exists, it starts the nodes that are stopped, and adds nodes up to --nodes.",
		Flags: []cli.Flag{
			flagLabDir(&dir),
			flags.String(&dockerHost, "docker-host", "Docker engine to run tasks on (default: DOCKER_HOST, or the "+
				"first that answers)"),
			flags.List(&resources, "generic-resource", "Generic resource of the nodes (KIND=NUMBER or KIND=NAME; "+
				"nodeI:KIND=… for one node)"),
			flags.List(&labels, "label", "Engine label of the nodes (key=value; nodeI:key=value for one node)"),
			flags.String(&logLevel, "log-level", `Log level of the nodes ("debug", "info", "warn", "error")`),
			flags.Uint(&managers, "managers", "Number of managers among the nodes"),
			flags.Bool(&metrics, "metrics", "Serve each node's metrics at its address, port 9464"),
			flags.Uint(&nodes, "nodes", "Number of nodes"),
			flags.String(&ociRuntime, "oci-runtime", "Runtime of the nodes' built-in engines, as for up"),
			local.FlagRuntime(&runtime),
			flags.String(&taskDevice, "task-device",
				`Kind of network device that tasks get, "tun" or "veth" (default: what works here)`),
		},
		Action: func(c *cli.Context) error {
			if err := command.NoArgs(c); err != nil {
				return err
			}
			return inLab(dir, createIfMissing, func(l *lab) error {
				if err := l.chooseEngine(dockerHost, runtime); err != nil {
					return err
				}
				if err := l.chooseRuntime(ociRuntime); err != nil {
					return err
				}
				if c.IsSet("task-device") {
					l.TaskDevice = taskDevice
				}
				if !c.IsSet("nodes") {
					nodes = max(nodes, uint64(len(l.Nodes)))
				}
				l.LogLevel, l.Metrics = logLevel, l.Metrics || metrics
				if err := l.grow(int(min(nodes, maxLabNodes+1)), int(min(managers, maxLabNodes+1))); err != nil {
					return err
				}
				if c.IsSet("label") || c.IsSet("generic-resource") {
					if err := l.setLabels(labels.GetSlice(), resources.GetSlice()); err != nil {
						return err
					}
				}
				if err := l.startAll(c.Context); err != nil {
					return err
				}
				if err := l.waitReady(c.Context); err != nil {
					return err
				}
				return greetLab(c.Context, p, l)
			})
		},
	}
}

// chooseEngine sets where the nodes' containers run; both values are empty if the user gives none. Without an address,
// each node chooses: it has a built-in engine of its own, or none.
func (l *lab) chooseEngine(dockerHost, runtime string) error {
	ran := slices.ContainsFunc(l.Nodes, func(n *labNode) bool { return n.Joined })
	switch {
	case dockerHost != "" && runtime == config.RuntimeBuiltin:
		return errors.New("--runtime builtin and --docker-host cannot be used together")
	case ran && runtime != "" && runtime != l.Runtime:
		return errors.New("the nodes of this lab run with another --runtime: `meshswarm lab down` first")
	case !ran:
		l.DockerHost, l.Runtime = "", runtime // no node ever ran with the old ones, and they may be the reason
	}
	keepsAddress := ran && dockerHost == ""
	if l.Runtime == config.RuntimeBuiltin || keepsAddress {
		return nil
	}
	// The address is saved, because DOCKER_HOST may name a node of the lab when the lab is taken down.
	l.DockerHost = cmp.Or(dockerHost, config.EngineAddr("", ""))
	return nil
}

// chooseRuntime sets the --oci-runtime of the nodes, unless it is empty.
func (l *lab) chooseRuntime(name string) (err error) {
	name, err = local.AbsRuntime(name)
	if err != nil || name == "" || name == l.OCIRuntime {
		return err
	}
	if slices.ContainsFunc(l.Nodes, func(n *labNode) bool { return n.Joined }) {
		return errors.New("the nodes of this lab run with another --oci-runtime: `meshswarm lab down` first")
	}
	l.OCIRuntime = name
	return nil
}

func greetLab(ctx context.Context, p *command.Program, l *lab) error {
	if err := printLab(p, l); err != nil {
		return err
	}
	if text := l.otherVersions(ctx); text != "" {
		fmt.Fprintln(p.Err, text)
	}
	first := l.Nodes[0]
	fmt.Fprintf(p.Out, `
To use it:

    export %s=%s
    meshswarm node ls
    meshswarm service create --name web --replicas 3 --publish 8080:80 nginx
    curl http://%s:8080/

The docker command does the same with DOCKER_HOST=%s.
To see a node die and come back: meshswarm lab kill %s, meshswarm lab start %[5]s. To end it all: meshswarm lab down.
`, command.HostEnv, first.host(), first.Addr, first.host(), l.Nodes[len(l.Nodes)-1].Name)
	if l.dir != command.DefaultLabDir() {
		fmt.Fprintf(p.Out, "The lab commands need --dir %s.\n", l.dir)
	}
	return nil
}

func printLab(p *command.Program, l *lab) error {
	table := tabwriter.NewWriter(p.Out, 10, 1, 3, ' ', 0)
	fmt.Fprintln(table, "NAME\tROLE\tSTATUS\tPID\tADDRESS\tSOCKET")
	for _, n := range l.Nodes {
		pid := "-"
		if n.Process.Alive() {
			pid = fmt.Sprint(n.Process.PID)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", n.Name, n.role(), n.status(), pid, n.Addr, n.socket())
	}
	return table.Flush()
}

func psCommand(p *command.Program) *cli.Command {
	var dir string
	return &cli.Command{
		Name: "ps", Usage: "List the nodes of the lab",
		Flags: []cli.Flag{flagLabDir(&dir)},
		Action: func(c *cli.Context) error {
			if err := command.NoArgs(c); err != nil {
				return err
			}
			l, err := readLab(dir)
			if err != nil {
				return err
			}
			return printLab(p, l)
		},
	}
}

func downCommand(p *command.Program) *cli.Command {
	var dir string
	var force bool
	return &cli.Command{
		Name: "down", Usage: "Stop all nodes and their tasks and remove their directories",
		Flags: []cli.Flag{
			flagLabDir(&dir),
			flags.Bool(&force, "force,f", "Remove the lab even if a node cannot stop its tasks"),
		},
		Action: func(c *cli.Context) error {
			if err := command.NoArgs(c); err != nil {
				return err
			}
			return inLab(dir, mustExist, func(l *lab) error {
				if err := l.stopAll(c.Context); err != nil {
					if saved := l.save(); saved != nil {
						fmt.Fprintln(p.Err, saved)
					}
					if !force {
						return fmt.Errorf("%w\nThe lab still exists: fix the problem, or use `meshswarm lab down "+
							"--force`, which leaves those tasks in the engine", err)
					}
					fmt.Fprintln(p.Err, err)
				}
				return l.forget(context.WithoutCancel(c.Context), force)
			})
		},
	}
}

func killCommand(p *command.Program) *cli.Command {
	return nodeCommand(p, "kill", "Kill the processes of nodes (SIGKILL); their tasks keep running",
		func(ctx context.Context, l *lab, nodes []*labNode) error {
			return eachNodeNamed(p, nodes, func(n *labNode) error { return l.kill(ctx, n) })
		})
}

func startCommand(p *command.Program) *cli.Command {
	return nodeCommand(p, "start", "Start nodes that were killed or stopped, all at once",
		func(ctx context.Context, l *lab, nodes []*labNode) error {
			var members, others []*labNode // nodes that have left would create a swarm of their own
			for _, n := range nodes {
				if n.Joined {
					members = append(members, n)
				} else {
					others = append(others, n)
				}
			}
			err := eachNodeNamed(p, members, func(n *labNode) error { return l.start(ctx, n, nil) })
			if len(others) > 0 {
				from, unknown := l.awaitJoinInfo(ctx)
				err = errors.Join(err, eachNodeNamed(p, others, func(n *labNode) error {
					if unknown != nil {
						return fmt.Errorf("%s is not part of the swarm, and cannot join it: %w", n.Name, unknown)
					}
					return l.start(ctx, n, &from)
				}))
			}
			if text := l.otherVersions(ctx); text != "" {
				fmt.Fprintln(p.Err, text)
			}
			return err
		})
}

func nodeCommand(p *command.Program, name, usage string,
	do func(ctx context.Context, l *lab, nodes []*labNode) error) *cli.Command {
	var dir string
	return &cli.Command{
		Name: name, Usage: usage, ArgsUsage: "NODE [NODE...]",
		Flags: []cli.Flag{flagLabDir(&dir)},
		Action: func(c *cli.Context) error {
			if err := command.MinArgs(c, 1); err != nil {
				return err
			}
			return inLab(dir, mustExist, func(l *lab) error {
				var nodes []*labNode
				for _, name := range c.Args().Slice() {
					n, err := l.node(name)
					if err != nil {
						return err
					}
					if !slices.Contains(nodes, n) {
						nodes = append(nodes, n)
					}
				}
				// a node may run without being usable: `lab down` has to stop it, too
				return errors.Join(do(c.Context, l, nodes), l.save())
			})
		},
	}
}

// eachNodeNamed calls do for some nodes at once, and prints the names of those for which it succeeded.
func eachNodeNamed(p *command.Program, nodes []*labNode, do func(n *labNode) error) error {
	return eachNode(nodes, func(n *labNode) error {
		if err := do(n); err != nil {
			return err
		}
		fmt.Fprintln(p.Out, n.Name)
		if n.alone {
			fmt.Fprintf(p.Err, "%s runs, but %s\n%s", n.Name, local.NoLeader, n.waiting)
		}
		return nil
	})
}
