// Package doctor checks this machine and its node, and writes support bundles. The checks run concurrently. It needs
// Linux.
package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/datadir"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/node"
	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// finding is the result of one of the doctor's checks.
type finding struct {
	Check string
	// State is "ok", "limited" (it works, with restrictions) or "broken".
	State string
	// Found is what the check found, and what that means for the node.
	Found string
	// Fix is a command, or a few words, that remove the restriction.
	Fix string `json:",omitempty"`
}

const (
	stateOK      = "ok"
	stateLimited = "limited"
	stateBroken  = "broken"
)

// doctorTimeout limits a check, because a faulty machine may not answer. It is longer than the 10 s after which a
// manager reports that it has no leader.
const doctorTimeout = 20 * time.Second

// doctor is what the checks share.
type doctor struct {
	p       *command.Program
	dataDir string
	engine  string // the value of --docker-host
	// node is the answer of the running node; empty if none answers.
	node ownapi.Machine
}

// fetchMachine reads the node's limits and data folder: this process has its own limits, and the node may not use the
// default folder.
func (d *doctor) fetchMachine(ctx context.Context) {
	node, err := d.p.Client()
	if err != nil || strings.HasPrefix(node.DaemonHost(), "tcp://") { // a node of another machine
		return
	}
	defer node.Close()
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout/4)
	defer cancel()
	d.node, _ = ownapi.New(node).Machine(ctx) // there may be no node, or one of an older version
}

// Command is `doctor`.
func Command(p *command.Program) *cli.Command {
	d := doctor{p: p, dataDir: command.DefaultDataDir()}
	var format string
	return &cli.Command{
		Name: "doctor", Usage: "Check what this machine offers a node, and how to fix what is missing",
		ArgsUsage: "[network]",
		Description: "It works without a node, and with a faulty one. The exit code is 1 if something is broken, not " +
			"if it is only limited. With \"network\" it shows how this node reaches each of the others: directly, or " +
			"through a manager if no UDP passes between the two machines.",
		Flags: []cli.Flag{
			flags.String(&d.dataDir, "data-dir", "Directory of the node's data"),
			flags.String(&d.engine, "docker-host", "Docker engine that runs the tasks (default: the node's)"),
			flags.String(&format, "format", `Format the output: "table" or "json"`),
		},
		Action: func(c *cli.Context) error {
			network := c.NArg() == 1 && c.Args().First() == "network"
			if err := command.NoArgs(c); err != nil && !network {
				return err
			}
			if format != "" && format != "table" && format != "json" {
				return command.UsageError(c.Command.HelpName, "format %q: write table or json", format)
			}
			socket := ""
			if c.IsSet("data-dir") && !p.NamesNode() {
				if last, err := datadir.LastOwner(d.dataDir); err == nil && last.Socket != "" {
					socket, p.Host = last.Socket, "unix://"+last.Socket
				}
			}
			if network {
				return node.ShowPaths(c.Context, p, format == "json")
			}
			d.fetchMachine(c.Context)
			if !c.IsSet("data-dir") {
				d.dataDir = cmp.Or(d.node.DataDir, d.dataDir)
			}
			found := d.runChecks(c.Context)
			for i := range found {
				found[i].Fix = command.ForNode(found[i].Fix, d.dataDir, socket)
			}
			return printFindings(p, found, format == "json")
		},
	}
}

// runChecks runs all checks at once, and returns their findings in the order of the list.
func (d *doctor) runChecks(ctx context.Context) []finding {
	checks := []func(context.Context) []finding{checkProgram, d.checkTasks}
	if d.node.StartError == "" || !d.node.Drained { // what only containers need
		checks = append(checks, d.checkEngine, d.checkRuntime, d.checkDevice, d.checkRootless, checkNamespaces,
			d.checkCgroups)
	}
	checks = append(checks, d.checkPorts, checkBuffers, d.checkFiles, checkClock, d.checkDisk, checkMTU, d.checkUnit,
		d.checkNode, d.checkSubnets, d.checkNeighbours)
	found := make([][]finding, len(checks))
	var all sync.WaitGroup
	for i, check := range checks {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
			defer cancel()
			found[i] = check(ctx)
		})
	}
	all.Wait()
	var out []finding
	for _, f := range found {
		out = append(out, f...)
	}
	return out
}

func printFindings(p *command.Program, all []finding, asJSON bool) error {
	broken := 0
	for _, f := range all {
		if f.State == stateBroken {
			broken++
		}
	}
	if asJSON {
		e := json.NewEncoder(p.Out)
		e.SetIndent("", "    ")
		if err := e.Encode(all); err != nil {
			return err
		}
	} else {
		w := tabwriter.NewWriter(p.Out, 0, 0, 2, ' ', 0)
		for _, f := range all {
			fmt.Fprintf(w, "%s\t%s\t%s\n", f.State, f.Check, strings.ReplaceAll(f.Found, "\n", " "))
			if f.Fix != "" {
				fmt.Fprintf(w, "\t\t-> %s\n", f.Fix)
			}
		}
		if err := w.Flush(); err != nil {
			return err
		}
	}
	if broken > 0 {
		return &command.StatusError{Code: 1}
	}
	return nil
}

func oneFinding(check, state, fix, format string, args ...any) []finding {
	return []finding{{Check: check, State: state, Found: fmt.Sprintf(format, args...), Fix: fix}}
}
