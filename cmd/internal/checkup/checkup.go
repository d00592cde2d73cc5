package checkup

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/node"
)

// Line is a finding and what it is about.
type Line struct {
	// Node is the name of a node, or wholeSwarm. It is empty if only this machine was checked.
	Node string `json:",omitempty"`
	api.Finding
}

// wholeSwarm stands in the place of a node's name. No host name has parentheses.
const wholeSwarm = "(swarm)"

// Machine is the machine that the command runs on, in a binary that can be a node.
type Machine interface {
	// Flags are the options that describe it.
	Flags() []cli.Flag
	// Select reports whether the command is about this machine, and if so, points the command at its node.
	Select(c *cli.Context) bool
	// Check returns the findings about it and its node.
	Check(ctx context.Context) []Line
}

// Command is `doctor`. here is nil in a binary without a node.
func Command(p *command.Program, here Machine) *cli.Command {
	var format string
	var ofMachine []cli.Flag
	if here != nil {
		ofMachine = here.Flags()
	}
	return &cli.Command{
		Name: "doctor", Usage: "Check that a machine can run a node, and show how to fix problems",
		ArgsUsage: "[network|NODE...]",
		Description: "Without arguments it checks this machine, even if its node is missing or broken. If your " +
			"commands go to a remote swarm, it checks all nodes instead. The exit code is 1 if something is broken, " +
			"not if it is only limited. With \"network\" it shows how this node reaches each of the others: " +
			"directly, or through a manager if no UDP passes between the two machines.",
		Flags: append(ofMachine, flags.String(&format, "format", `Format the output: "table" or "json"`)),
		Action: func(c *cli.Context) error {
			names, asJSON := c.Args().Slice(), format == "json"
			if format != "" && format != "table" && !asJSON {
				return command.UsageError(c.Command.HelpName, "format %q: write table or json", format)
			}
			network := slices.Equal(names, []string{"network"})
			namesNodes := len(names) > 0 && !network
			for _, f := range ofMachine {
				if name := f.Names()[0]; c.IsSet(name) && namesNodes {
					return command.UsageError(c.Command.HelpName, "--%s is about this machine: leave it out to "+
						"check a node by its name", name)
				}
			}
			local := here != nil && here.Select(c)
			switch {
			case network:
				return node.ShowPaths(c.Context, p, asJSON)
			case local && len(names) == 0:
				return report(p.Out, here.Check(c.Context), asJSON)
			}
			lines, err := CheckNodes(c.Context, p, names)
			if err != nil {
				return err
			}
			return report(p.Out, lines, asJSON)
		},
	}
}

// report prints the lines. If something is broken, it returns an error that only sets the exit code.
func report(w io.Writer, lines []Line, asJSON bool) (err error) {
	if asJSON {
		e := json.NewEncoder(w)
		e.SetIndent("", "    ")
		err = e.Encode(lines)
	} else {
		err = printTable(w, lines)
	}
	if err == nil && slices.ContainsFunc(lines, func(l Line) bool { return l.State == api.FindingBroken }) {
		return &command.StatusError{Code: 1}
	}
	return err
}

// printTable prints the findings. For several machines it leaves out the checks that have passed, which would bury the
// problems, except for the line that describes each node.
func printTable(w io.Writer, lines []Line) error {
	machines := map[string]bool{}
	for _, l := range lines {
		machines[l.Node] = true
	}
	delete(machines, wholeSwarm)
	var shortened, fixes bool
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, l := range lines {
		aboutMachine := l.Node != wholeSwarm
		routine := l.State == api.FindingOK && l.Check != checkNode
		if len(machines) > 1 && aboutMachine && routine {
			shortened = true
			continue
		}
		about := ""
		if l.Node != "" {
			about = l.Node + "\t"
		}
		fmt.Fprintf(table, "%s%s\t%s\t%s\n", about, l.State, l.Check, strings.ReplaceAll(l.Found, "\n", " "))
		if l.Fix != "" {
			fmt.Fprintf(table, "%s\t\t-> %s\n", about, l.Fix)
			if aboutMachine && l.Node != "" {
				fixes = true
			}
		}
	}
	if shortened || fixes {
		fmt.Fprintln(table)
	}
	if fixes {
		fmt.Fprintln(table,
			"Apply each fix on the machine named in its line; `meshswarm node` commands need a manager.")
	}
	if shortened {
		fmt.Fprintln(table, "`meshswarm doctor NODE` also shows the checks that have passed.")
	}
	return table.Flush()
}

// lineOf sanitizes a finding, because nodes are not trusted: texts become one line, and an unknown state is broken.
func lineOf(node string, f api.Finding) Line {
	if f.State != api.FindingOK && f.State != api.FindingLimited {
		f.State = api.FindingBroken
	}
	f.Check = health.OneLine(f.Check)
	f.Found = health.OneLine(f.Found)
	f.Fix = health.OneLine(f.Fix)
	return Line{health.OneLine(node), f}
}

func finding(check, state, fix, format string, args ...any) []api.Finding {
	return []api.Finding{{Check: check, State: state, Found: fmt.Sprintf(format, args...), Fix: fix}}
}
