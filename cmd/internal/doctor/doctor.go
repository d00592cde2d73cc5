package doctor

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/checkup"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
)

// finding is the result of one of the doctor's checks.
type finding api.Finding

const stateOK, stateLimited, stateBroken = api.FindingOK, api.FindingLimited, api.FindingBroken

// doctorTimeout limits a check, because a faulty machine may not answer. It is longer than the 10 s after which a
// manager reports that it has no leader.
const doctorTimeout = 20 * time.Second

// doctor is what the checks share.
type doctor struct {
	p       *command.Program
	dataDir string
	engine  string // the value of --docker-host
	// namesDir is set if --data-dir was given. socket is then the socket of that directory's node, unless the user has
	// named another node.
	namesDir bool
	socket   string
	// node is the answer of the running node; empty if none answers.
	node api.Machine
}

// fetchMachine reads the node's limits and data directory: this process has its own limits, and the node may not use
// the default directory.
func (d *doctor) fetchMachine(ctx context.Context) {
	node, err := d.p.Client()
	if err != nil {
		return
	}
	defer node.Close()
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout/4)
	defer cancel()
	d.node, _ = api.New(node).Machine(ctx) // there may be no node
}

// Command is `doctor`.
func Command(p *command.Program) *cli.Command {
	return checkup.Command(p, &doctor{p: p, dataDir: command.DefaultDataDir()})
}

// Flags implements checkup.Machine.
func (d *doctor) Flags() []cli.Flag {
	return []cli.Flag{
		flags.String(&d.dataDir, "data-dir", "Data directory of the node"),
		flags.String(&d.engine, "docker-host", "Docker engine that runs the tasks (default: the node's)"),
	}
}

// Select implements checkup.Machine. Its flags name this machine, even if other commands go elsewhere.
func (d *doctor) Select(c *cli.Context) bool {
	p := d.p
	d.namesDir = c.IsSet("data-dir")
	if !strings.HasPrefix(p.Address(), "unix://") {
		namesThisMachine := d.namesDir || c.IsSet("docker-host")
		asksOtherNodes := c.NArg() > 0 && p.NamesNode()
		if !namesThisMachine || asksOtherNodes {
			return false
		}
		fmt.Fprintf(p.Err, "note: with --data-dir or --docker-host this machine is checked, and not %s\n", p.Address())
		p.Host, p.Context = "unix://"+command.AccountSocket(), ""
	} else if p.NamesNode() {
		return true
	}
	if last, err := nodelock.LastOwner(d.dataDir); d.namesDir && err == nil && last.Socket != "" {
		d.socket, p.Host = last.Socket, "unix://"+last.Socket
	}
	return true
}

// Check implements checkup.Machine.
func (d *doctor) Check(ctx context.Context) (lines []checkup.Line) {
	d.fetchMachine(ctx)
	if !d.namesDir {
		d.dataDir = cmp.Or(d.node.DataDir, d.dataDir)
	}
	for _, f := range d.runChecks(ctx) {
		f.Fix = command.ForNode(f.Fix, d.dataDir, d.socket)
		lines = append(lines, checkup.Line{Finding: api.Finding(f)})
	}
	return lines
}

// runChecks runs all checks at once, and returns their findings in the order of the list.
func (d *doctor) runChecks(ctx context.Context) []finding {
	checks := []func(context.Context) []finding{checkProgram, d.checkTasks}
	if d.node.StartError == "" || !d.node.Drained || d.engine != "" { // what only containers need
		checks = append(checks, d.checkEngine, d.checkRuntime, d.checkDevice, d.checkRootless, checkNamespaces,
			d.checkAppArmor, d.checkCgroups, d.checkDeviceGroups, d.checkCDI)
	}
	checks = append(checks, d.checkPorts, checkBuffers, d.checkFiles, checkClock, d.checkDisk, d.checkNetworkDisk,
		checkMTU, d.checkUnit, d.checkShutdown, d.checkNode, d.checkSubnets, d.checkNeighbours, checkIPv6Only)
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
	return append(out, d.checkRootSteps(ctx, out)...)
}

func oneFinding(check, state, fix, format string, args ...any) []finding {
	return []finding{{Check: check, State: state, Found: fmt.Sprintf(format, args...), Fix: fix}}
}
