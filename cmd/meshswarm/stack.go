package main

import (
	"errors"
	"fmt"
	"os"
	"sort"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/fvbommel/sortorder"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/cmd/compose"
)

const stackTable = "table {{.Name}}\t{{.Services}}"

func (p *program) stackCommand() *cli.Command {
	return &cli.Command{
		Name: "stack", Usage: "Manage stacks: services, networks, secrets and configs from Compose files",
		Subcommands: []*cli.Command{
			p.stackConfig(), p.stackDeploy("deploy", "up"), p.stackList(), p.stackPs(), p.stackRemove(),
			p.stackServices(),
		},
	}
}

// ofStack is a filter for the objects of a stack.
func ofStack(name string) filters.Args {
	return filters.NewArgs(filters.Arg("label", compose.LabelStack+"="+name))
}

// stackName returns a command's only argument, validated as Docker does.
func stackName(c *cli.Context) (string, error) {
	if err := exactArgs(c, 1); err != nil {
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

func (p *program) stackList() *cli.Command {
	var list listFlags
	return &cli.Command{
		Name: "ls", Aliases: []string{"list"}, Usage: "List stacks",
		Flags: []cli.Flag{flagString(&list.format, "format", formatUsage)},
		Action: func(c *cli.Context) error {
			if err := noArgs(c); err != nil {
				return err
			}
			node, err := p.client()
			if err != nil {
				return err
			}
			services, err := node.ServiceList(c.Context,
				swarm.ServiceListOptions{Filters: filters.NewArgs(filters.Arg("label", compose.LabelStack))})
			if err != nil {
				return err
			}
			return write(list.context(p, stackTable), &stackRow{HeaderContext: formatter.HeaderContext{
				Header: formatter.SubHeaderContext{"Name": formatter.NameHeader, "Services": "SERVICES"},
			}}, stacksOf(services), func(r stackRow) formatter.SubContext { return &r })
		},
	}
}

// stacksOf counts the services of each stack.
func stacksOf(services []swarm.Service) []stackRow {
	count := map[string]int{}
	for _, s := range services {
		count[s.Spec.Labels[compose.LabelStack]]++
	}
	rows := make([]stackRow, 0, len(count))
	for name, n := range count {
		rows = append(rows, stackRow{name: name, services: n})
	}
	sort.Slice(rows, func(i, j int) bool { return sortorder.NaturalLess(rows[i].name, rows[j].name) })
	return rows
}

// stackRow has the columns of stack ls; its methods are the fields of --format.
type stackRow struct {
	formatter.HeaderContext
	name     string
	services int
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *stackRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

func (r *stackRow) Name() string     { return r.name }
func (r *stackRow) Services() string { return fmt.Sprint(r.services) }

func (p *program) stackServices() *cli.Command {
	var list listFlags
	return &cli.Command{
		Name: "services", Usage: "List the services in the stack", ArgsUsage: "STACK",
		Flags: list.flags("Only display IDs"),
		Action: p.onNode(0, func(c *cli.Context, node *client.Client) error {
			name, err := stackName(c)
			if err != nil {
				return err
			}
			filter := list.filter.Value()
			filter.Add("label", compose.LabelStack+"="+name)
			services, err := node.ServiceList(c.Context, swarm.ServiceListOptions{Filters: filter, Status: !list.quiet})
			if err != nil {
				return err
			}
			if len(services) == 0 {
				fmt.Fprintln(p.err, "Nothing found in stack:", name)
				return nil
			}
			return p.printServices(&list, services)
		}),
	}
}

func (p *program) stackPs() *cli.Command {
	var list listFlags
	return &cli.Command{
		Name: "ps", Usage: "List the tasks in the stack", ArgsUsage: "STACK",
		Flags: append(list.flags("Only display task IDs"), list.truncFlag(), list.resolveFlag()),
		Action: p.onNode(0, func(c *cli.Context, node *client.Client) error {
			name, err := stackName(c)
			if err != nil {
				return err
			}
			filter := list.filter.Value()
			if err := resolveNodeFilter(c.Context, node, filter); err != nil {
				return err
			}
			filter.Add("label", compose.LabelStack+"="+name)
			tasks, err := node.TaskList(c.Context, swarm.TaskListOptions{Filters: filter})
			if err != nil {
				return err
			}
			if len(tasks) == 0 {
				return fmt.Errorf("nothing found in stack: %s", name)
			}
			return p.printTasks(c.Context, node, &list, tasks)
		}),
	}
}

func (p *program) stackConfig() *cli.Command {
	var o stackOptions
	return &cli.Command{
		Name: "config", Usage: "Print the merged Compose files, with variables replaced",
		Flags: append(o.sourceFlags(),
			flagBool(&o.raw, "skip-interpolation", "Skip interpolation and output only merged config")),
		Action: func(c *cli.Context) error {
			if err := noArgs(c); err != nil {
				return err
			}
			text, notes, err := compose.Merged(c.Context, o.source(p, ""))
			if err != nil {
				return err
			}
			for _, note := range notes {
				fmt.Fprintln(p.err, "note:", note)
			}
			_, err = dataStream(p.out).Write(text)
			return err
		},
	}
}

// stackOptions are the values of the flags of stack deploy and stack config.
type stackOptions struct {
	files, envFiles, profiles stringList
	raw                       bool
	// sealed is for a Compose file from the dashboard: it gets variables, and nothing else of this machine.
	sealed    bool
	variables []string

	auth, prune, detach, wait, quiet bool
	waitTimeout                      time.Duration
	build, dryRun                    bool
	resolve                          string
}

func (o *stackOptions) sourceFlags() []cli.Flag {
	return []cli.Flag{
		flagVar(&o.files, "compose-file,c", `Path to a Compose file, or "-" to read from stdin`),
		flagVar(&o.envFiles, "env-file", "File with variables, instead of .env beside the Compose file"),
		flagVar(&o.profiles, "profile", "Profile to enable"),
	}
}

func (o *stackOptions) source(p *program, stack string) compose.Source {
	env := os.Environ()
	if o.sealed {
		env = o.variables
	}
	return compose.Source{
		Files: o.files, Stdin: p.in, Env: env, EnvFiles: o.envFiles, Profiles: o.profiles,
		Stack: stack, Raw: o.raw, Sealed: o.sealed,
		Rules: agent.Specs{},
	}
}

// stringList is a flag that may be given several times, each with several values separated by commas.
type stringList []string

// Set implements value.
func (l *stringList) Set(s string) error {
	if s == "" {
		return errors.New("it is empty")
	}
	*l = append(*l, strings.Split(s, ",")...)
	return nil
}

func (l *stringList) String() string { return strings.Join(*l, ",") }

// Type implements value.
func (*stringList) Type() string { return "stringSlice" }
