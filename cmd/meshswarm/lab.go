package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"text/tabwriter"

	"github.com/docker/cli/opts"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent"
)

func (p *program) labCommand() *cli.Command {
	return &cli.Command{
		Name: "lab", Usage: "Run several nodes on this machine, for trying, teaching and testing",
		Subcommands: []*cli.Command{p.labUp(), p.labPs(), p.labDown(), p.labKill(), p.labStart()},
	}
}

func flagLabDir(dir *string) cli.Flag {
	*dir = defaultLabDir()
	return flagString(dir, "dir", "Folder of the lab")
}

// inLab opens the lab for one command.
func inLab(dir string, create bool, do func(l *lab) error) error {
	l, err := openLab(dir, create)
	if err != nil {
		return err
	}
	defer l.close()
	return do(l)
}

func (p *program) labUp() *cli.Command {
	var dir, dockerHost, runtime, ociRuntime, taskDevice string
	nodes, managers, logLevel := uint64(3), uint64(1), "info"
	var metrics bool
	labels, resources := opts.NewListOpts(nil), opts.NewListOpts(nil)
	return &cli.Command{
		Name: "up", Usage: "Start the nodes and wait until all are ready",
		Description: "Node i listens on 127.0.0.i: its control port 2377, the mesh, and published ports.\n" +
			"If the lab exists, it starts the nodes that do not run, and adds nodes up to --nodes.",
		Flags: []cli.Flag{
			flagLabDir(&dir),
			flagString(&dockerHost, "docker-host", "Docker engine to run tasks on (default: DOCKER_HOST, or the "+
				"first that answers)"),
			flagList(&resources, "generic-resource", "Generic resource of the nodes (KIND=NUMBER or KIND=NAME; "+
				"nodeI:KIND=… for one node)"),
			flagList(&labels, "label", "Engine label of the nodes (key=value; nodeI:key=value for one node)"),
			flagString(&logLevel, "log-level", `Log level of the nodes ("debug", "info", "warn", "error")`),
			flagUint(&managers, "managers", "Number of managers among the nodes"),
			flagBool(&metrics, "metrics", "Serve each node's metrics at its address, port 9464"),
			flagUint(&nodes, "nodes", "Number of nodes"),
			flagString(&ociRuntime, "oci-runtime", "Runtime of the nodes' built-in engines, as for up"),
			flagRuntime(&runtime),
			flagString(&taskDevice, "task-device",
				`Kind of network device that tasks get, "tun" or "veth" (default: what works here)`),
		},
		Action: func(c *cli.Context) error {
			if err := noArgs(c); err != nil {
				return err
			}
			return inLab(dir, true, func(l *lab) error {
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
				return p.greetLab(c.Context, l)
			})
		},
	}
}

// chooseEngine sets where the nodes' containers run; both values are empty if the user gives none. Without an address,
// each node chooses: it has a built-in engine of its own, or none.
func (l *lab) chooseEngine(dockerHost, runtime string) error {
	ran := slices.ContainsFunc(l.Nodes, func(n *labNode) bool { return n.Joined })
	switch {
	case dockerHost != "" && runtime == agent.RuntimeBuiltin:
		return errors.New("--runtime builtin and --docker-host exclude each other")
	case ran && runtime != "" && runtime != l.Runtime:
		return errors.New("the nodes of this lab run with another --runtime: `meshswarm lab down` first")
	case !ran:
		l.DockerHost, l.Runtime = "", runtime // no node ever ran with the old ones, and they may be the reason
	}
	if l.Runtime == agent.RuntimeBuiltin || ran && dockerHost == "" {
		return nil
	}
	// The address is saved, because DOCKER_HOST may name a node of the lab when the lab is taken down.
	l.DockerHost = cmp.Or(dockerHost, agent.EngineAddr("", ""))
	return nil
}

// chooseRuntime sets the --oci-runtime of the nodes, unless it is empty.
func (l *lab) chooseRuntime(name string) (err error) {
	if name, err = absRuntime(name); err != nil || name == "" || name == l.OCIRuntime {
		return err
	}
	if slices.ContainsFunc(l.Nodes, func(n *labNode) bool { return n.Joined }) {
		return errors.New("the nodes of this lab run with another --oci-runtime: `meshswarm lab down` first")
	}
	l.OCIRuntime = name
	return nil
}

func (p *program) greetLab(ctx context.Context, l *lab) error {
	if err := p.printLab(l); err != nil {
		return err
	}
	if text := l.otherVersions(ctx); text != "" {
		fmt.Fprintln(p.err, text)
	}
	first := l.Nodes[0]
	fmt.Fprintf(p.out, `
To use it:

    export %s=%s
    meshswarm node ls
    meshswarm service create --name web --replicas 3 --publish 8080:80 nginx
    curl http://%s:8080/

The docker command does the same with DOCKER_HOST=%s.
To see a node die and come back: meshswarm lab kill %s, meshswarm lab start %[5]s. To end it all: meshswarm lab down.
`, hostEnv, first.host(), first.Addr, first.host(), l.Nodes[len(l.Nodes)-1].Name)
	if l.dir != defaultLabDir() {
		fmt.Fprintf(p.out, "The lab commands need --dir %s.\n", l.dir)
	}
	return nil
}

func (p *program) printLab(l *lab) error {
	table := tabwriter.NewWriter(p.out, 10, 1, 3, ' ', 0)
	fmt.Fprintln(table, "NAME\tROLE\tSTATUS\tPID\tADDRESS\tSOCKET")
	for _, n := range l.Nodes {
		pid := "-"
		if n.Process.alive() {
			pid = fmt.Sprint(n.Process.PID)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", n.Name, n.role(), n.status(), pid, n.Addr, n.socket())
	}
	return table.Flush()
}

func (p *program) labPs() *cli.Command {
	var dir string
	return &cli.Command{
		Name: "ps", Usage: "List the nodes of the lab",
		Flags: []cli.Flag{flagLabDir(&dir)},
		Action: func(c *cli.Context) error {
			if err := noArgs(c); err != nil {
				return err
			}
			l, err := readLab(dir)
			if err != nil {
				return err
			}
			return p.printLab(l)
		},
	}
}

func (p *program) labDown() *cli.Command {
	var dir string
	var force bool
	return &cli.Command{
		Name: "down", Usage: "Stop all nodes and their tasks and remove their folders",
		Flags: []cli.Flag{
			flagLabDir(&dir),
			flagBool(&force, "force,f", "Remove the lab even if a node cannot stop its tasks"),
		},
		Action: func(c *cli.Context) error {
			if err := noArgs(c); err != nil {
				return err
			}
			return inLab(dir, false, func(l *lab) error {
				if err := l.stopAll(c.Context); err != nil {
					if saved := l.save(); saved != nil {
						fmt.Fprintln(p.err, saved)
					}
					if !force {
						return fmt.Errorf("%w\nThe lab still exists: fix the problem, or use `meshswarm lab down "+
							"--force`, which leaves those tasks in the engine", err)
					}
					fmt.Fprintln(p.err, err)
				}
				return l.forget(context.WithoutCancel(c.Context), force)
			})
		},
	}
}

func (p *program) labKill() *cli.Command {
	return p.labNodeCommand("kill", "Kill the processes of nodes (SIGKILL); their tasks keep running",
		func(ctx context.Context, l *lab, nodes []*labNode) error {
			return p.eachNodeNamed(nodes, func(n *labNode) error { return l.kill(ctx, n) })
		})
}

func (p *program) labStart() *cli.Command {
	return p.labNodeCommand("start", "Start nodes that were killed or stopped, all at once",
		func(ctx context.Context, l *lab, nodes []*labNode) error {
			var members, others []*labNode // nodes that have left would create a swarm of their own
			for _, n := range nodes {
				if n.Joined {
					members = append(members, n)
				} else {
					others = append(others, n)
				}
			}
			err := p.eachNodeNamed(members, func(n *labNode) error { return l.start(ctx, n, nil) })
			if len(others) > 0 {
				from, unknown := l.awaitJoinInfo(ctx)
				err = errors.Join(err, p.eachNodeNamed(others, func(n *labNode) error {
					if unknown != nil {
						return fmt.Errorf("%s is not part of the swarm, and cannot join it: %w", n.Name, unknown)
					}
					return l.start(ctx, n, &from)
				}))
			}
			if text := l.otherVersions(ctx); text != "" {
				fmt.Fprintln(p.err, text)
			}
			return err
		})
}

func (p *program) labNodeCommand(name, usage string,
	do func(ctx context.Context, l *lab, nodes []*labNode) error) *cli.Command {
	var dir string
	return &cli.Command{
		Name: name, Usage: usage, ArgsUsage: "NODE [NODE...]",
		Flags: []cli.Flag{flagLabDir(&dir)},
		Action: func(c *cli.Context) error {
			if err := minArgs(c, 1); err != nil {
				return err
			}
			return inLab(dir, false, func(l *lab) error {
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
func (p *program) eachNodeNamed(nodes []*labNode, do func(n *labNode) error) error {
	return eachNode(nodes, func(n *labNode) error {
		if err := do(n); err != nil {
			return err
		}
		fmt.Fprintln(p.out, n.Name)
		if n.alone {
			fmt.Fprintf(p.err, "%s runs, but %s\n", n.Name, noLeader)
		}
		return nil
	})
}
