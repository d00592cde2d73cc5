package stack

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"
	"github.com/fvbommel/sortorder"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

const stackTable = "table {{.Name}}\t{{.Services}}"

// Command is `stack`.
func Command(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "stack", Usage: "Manage stacks: services, networks, secrets and configs from Compose files",
		Subcommands: []*cli.Command{
			configCommand(p), DeployCommand(p, "deploy", "up"), historyCommand(p), listCommand(p), psCommand(p),
			removeCommand(p), rollbackCommand(p), servicesCommand(p), startCommand(p), stopCommand(p),
		},
	}
}

// ofStack is a filter for the objects of a stack.
func ofStack(name string) filters.Args {
	return filters.NewArgs(filters.Arg("label", compose.LabelStack+"="+name))
}

// stackName returns a command's only argument, validated as Docker does.
func stackName(c *cli.Context) (string, error) {
	if err := command.ExactArgs(c, 1); err != nil {
		return "", err
	}
	return checkStackName(c.Args().First())
}

func checkStackName(name string) (string, error) {
	if strings.Trim(name, " \t\n'\"") == "" {
		return "", fmt.Errorf("invalid stack name: %q", name)
	}
	return name, nil
}

func listCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	return &cli.Command{
		Name: "ls", Aliases: []string{"list"}, Usage: "Show all stacks",
		Flags: []cli.Flag{flags.String(&list.Format, "format", command.FormatUsage)},
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			services, err := node.ServiceList(c.Context,
				swarm.ServiceListOptions{Filters: filters.NewArgs(filters.Arg("label", compose.LabelStack))})
			if err != nil {
				return err
			}
			rows := stacksOf(services)
			maySleep := slices.ContainsFunc(services, service.MaySleep)
			if maySleep {
				addWakes(c.Context, node, rows)
			}

			table := stackTable
			if maySleep || stateOf(services) != stackStarted {
				table += "\t{{.State}}"
			}
			if maySleep {
				table += "\t{{.Woken}}"
			}
			return output.Table(list.Formatter(p, table, ""), &stackRow{
				Header: formatter.SubHeaderContext{
					"Name": formatter.NameHeader, "Services": "SERVICES", "State": "STATE", "Woken": "LAST WOKEN",
				}}, rows, func(r stackRow) formatter.SubContext { return &r })
		}),
	}
}

// stacksOf counts the services of each stack.
func stacksOf(services []swarm.Service) []stackRow {
	byStack := map[string][]swarm.Service{}
	for _, s := range services {
		name := s.Spec.Labels[compose.LabelStack]
		byStack[name] = append(byStack[name], s)
	}
	rows := make([]stackRow, 0, len(byStack))
	for name, own := range byStack {
		rows = append(rows, stackRow{name: name, services: len(own), state: stateOf(own)})
	}
	sort.Slice(rows, func(i, j int) bool { return sortorder.NaturalLess(rows[i].name, rows[j].name) })
	return rows
}

// addWakes notes what has last woken each stack. Without the statistics, the column stays empty.
func addWakes(ctx context.Context, node *client.Client, rows []stackRow) {
	stats, _ := api.New(node).Stats(ctx)
	for i, r := range rows {
		if s := stats.Sleepers[r.name]; !s.Woken.IsZero() {
			rows[i].woken = output.OneLine(units.HumanDuration(time.Since(s.Woken)) + " ago, by " + s.WokenBy())
		}
	}
}

// stackRow has the columns of stack ls; its methods are the fields of --format.
type stackRow struct {
	formatter.HeaderContext
	name, state string
	woken       string
	services    int
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *stackRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

func (r *stackRow) Name() string     { return r.name }
func (r *stackRow) State() string    { return r.state }
func (r *stackRow) Woken() string    { return r.woken }
func (r *stackRow) Services() string { return fmt.Sprint(r.services) }

func servicesCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	return &cli.Command{
		Name: "services", Usage: "Show a stack's services", ArgsUsage: "STACK",
		Flags: list.Flags("Print only the IDs"),
		Action: p.OnNode(0, func(c *cli.Context, node *client.Client) error {
			name, err := stackName(c)
			if err != nil {
				return err
			}
			filter := list.Filter.Value()
			filter.Add("label", compose.LabelStack+"="+name)
			services, err := node.ServiceList(c.Context, swarm.ServiceListOptions{Filters: filter, Status: !list.Quiet})
			if err != nil {
				return err
			}
			if len(services) == 0 {
				fmt.Fprintln(p.Err, "Nothing found in stack:", name)
				return nil
			}
			return service.Print(c.Context, p, node, &list, services)
		}),
	}
}

func psCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	return &cli.Command{
		Name: "ps", Usage: "Show a stack's tasks", ArgsUsage: "STACK",
		Flags: append(list.Flags("Print only the IDs"), list.TruncFlag(), list.ResolveFlag()),
		Action: p.OnNode(0, func(c *cli.Context, node *client.Client) error {
			name, err := stackName(c)
			if err != nil {
				return err
			}
			filter := list.Filter.Value()
			if err := service.ResolveNodeFilter(c.Context, node, filter); err != nil {
				return err
			}
			filter.Add("label", compose.LabelStack+"="+name)
			tasks, err := node.TaskList(c.Context, swarm.TaskListOptions{Filters: filter})
			if err != nil {
				return err
			}
			noteStopped(c.Context, p, node, name)
			if len(tasks) == 0 {
				return fmt.Errorf("nothing found in stack: %s", name)
			}
			return service.PrintTasks(c.Context, p, node, &list, tasks)
		}),
	}
}

func configCommand(p *command.Program) *cli.Command {
	var o Options
	return &cli.Command{
		Name: "config", Usage: "Print the merged Compose files, with variables replaced", ArgsUsage: "[STACK]",
		Description: "With STACK it reads the files that a deploy of that stack would read.",
		Flags: append(o.sourceFlags(),
			flags.Bool(&o.raw, "skip-interpolation", "Leave the variables as they are written")),
		Action: func(c *cli.Context) (err error) {
			if err := command.MaxArgs(c, 1); err != nil {
				return err
			}

			var memory recaller
			from := o.Source(p, c.Args().First())
			if from.Stack != "" {
				if memory.node, err = p.Client(); err != nil {
					return err
				}
				from.Recall = memory.recall(c.Context)
			}

			text, notes, err := compose.Merged(c.Context, from)
			if err := errors.Join(memory.err, err); err != nil {
				return err
			}
			for _, note := range notes {
				fmt.Fprintln(p.Err, "note:", note)
			}
			_, err = output.DataStream(p.Out).Write(text)
			return err
		},
	}
}

// Options are the values of the flags of stack deploy and stack config.
type Options struct {
	Files, envFiles, profiles StringList
	raw                       bool
	// Sealed is for a Compose file from the dashboard. Such a file can use Variables, but not this machine's
	// environment or files.
	Sealed    bool
	Variables []string
	// OnLoaded, unless it is nil, gets the stack's name once Deploy has read the files.
	OnLoaded func(name string)

	// Detach is set if the command returns once the deploy has done what it can do at once.
	Detach bool
	// waitTimeout limits the wait for the whole deploy. tasksTimeout limits the wait for its tasks, which begins when
	// all services have their specs. Zero is no limit.
	waitTimeout, tasksTimeout time.Duration

	auth, Prune, Quiet  bool
	build, DryRun       bool
	noBuild             bool
	renewUnnamed, adopt bool
	shareData           bool
	Resolve             string
	// origin and commit are those of state.Deploy, once the files are read.
	origin, commit string
	projectFiles
	notebook
	variableLosses
	// found has the stack's defaults and notes, once askDefaults has run.
	found *stackdefaults.Stack
	// hasOpenMachines is set by askDefaults if the swarm has services that still reach all ports of their machines.
	hasOpenMachines bool
	// level is the swarm's.
	level int
	// files has the positions of what has been loaded.
	files *compose.Project
	imageChoices
	// deployer is set if the user is limited to stacks, once checkBuilds has run.
	deployer bool
	// only names the services to deploy, or none for all. chosen has their keys, with those of their dependencies.
	only   []string
	chosen map[string]bool
	// leftOut are the other services of the files.
	leftOut []compose.Service
}

func (o *Options) sourceFlags() []cli.Flag {
	return []cli.Flag{
		flags.Var(&o.Files, "compose-file,c", "Compose file, - for standard input"),
		flags.Var(&o.Files, "file,f", "The same as --compose-file"),
		flags.Var(&o.envFiles, "env-file", "File with environment variables, instead of .env beside the Compose file"),
		flags.Var(&o.profiles, "profile", "Profile to enable"),
	}
}

// Source says where package compose finds the files and variables of a stack.
func (o *Options) Source(p *command.Program, stack string) compose.Source {
	env, machine := os.Environ(), service.Machine(p)
	if o.Sealed {
		env, machine.Home = o.Variables, ""
	}
	return compose.Source{
		Files: o.Files, Stdin: p.In, Env: env, EnvFiles: o.envFiles, Profiles: o.profiles,
		Stack: stack, Raw: o.raw, Sealed: o.Sealed,
		Machine: machine, Rules: validate.Rules{},
	}
}

// StringList is a flag that may be given several times, each with several values separated by commas.
type StringList []string

// Set adds the values of one use of the flag.
func (l *StringList) Set(s string) error {
	if s == "" {
		return errors.New("it is empty")
	}
	*l = append(*l, strings.Split(s, ",")...)
	return nil
}

func (l *StringList) String() string { return strings.Join(*l, ",") }

// Type returns the name of the flag's type.
func (*StringList) Type() string { return "stringSlice" }
