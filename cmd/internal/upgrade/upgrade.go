// Package upgrade is the command that replaces the binary of a swarm's nodes, one after the other.
package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

const (
	upgradePoll = 100 * time.Millisecond
	// goBackTimeout is how much longer than its own timeout a node may take to report the outcome of its upgrade.
	goBackTimeout = 90 * time.Second
	// sendTimeout limits the transfer of a program to one node.
	sendTimeout = 30 * time.Minute
)

// upgrade is one run of `meshswarm upgrade`.
type upgrade struct {
	*command.Program
	node *client.Client
	api.Upgrade
}

// Command is `upgrade`.
func Command(p *command.Program) *cli.Command {
	var to string
	var dryRun bool
	sums := opts.NewListOpts(nil)
	times := api.Upgrade{Timeout: api.DefaultUpgradeTimeout, DrainTimeout: api.DefaultDrainTimeout}
	return &cli.Command{
		Name: "upgrade", Usage: "Switch the nodes to another binary, without losing a request",
		ArgsUsage: "[self|NODE...]",
		Description: "Without names: all nodes, managers first, the leader last. \"self\" also works on a worker.\n" +
			"Without --to each node changes to the binary that is installed on its machine, such as a new package.\n" +
			"If a node does not become healthy, it goes back to its old binary, and so do those before it.",
		Flags: []cli.Flag{
			flags.Duration(&times.DrainTimeout, "drain-timeout", "How long an old agent keeps its open connections"),
			flags.Bool(&dryRun, "dry-run", "Show the order of the nodes, and change nothing"),
			flags.List(&sums, "sha256", "Accept only a binary with this checksum; one for each architecture"),
			flags.Duration(&times.Timeout, "timeout", "How long a node may take to become healthy"),
			flags.String(&to, "to", "The new binary: a file, or the directory of a release"),
		},
		Action: p.OnNode(0, func(c *cli.Context, node *client.Client) error {
			if err := times.Check(); err != nil {
				return err
			}
			var programs map[string]Binary
			if c.IsSet("to") {
				var err error
				if programs, err = ReadBinaries("--to", to); err != nil {
					return err
				}
			}
			u := upgrade{Program: p, node: node, Upgrade: times}
			steps, err := u.plan(c.Context, c.Args().Slice(), programs, sums.GetSlice())
			if err != nil {
				return err
			}
			if err := u.printPlan(steps); err != nil {
				return err
			}
			if err := u.printNewVersion(c.Context, steps, programs[runtime.GOARCH]); err != nil || dryRun {
				return err
			}
			return u.run(c.Context, slices.DeleteFunc(steps, func(s *upgradeStep) bool { return s.skip != "" }))
		}),
	}
}

// run sends the binaries to all nodes, and then switches one node after another. If one fails, it rolls back.
func (u upgrade) run(ctx context.Context, steps []*upgradeStep) error {
	if len(steps) == 0 {
		fmt.Fprintln(u.Out, "There is nothing to upgrade.")
		return nil
	}
	defer u.removePrograms(context.WithoutCancel(ctx), steps)
	for _, s := range steps {
		if err := u.send(ctx, s); err != nil {
			return fmt.Errorf("send the binary to %s: %s; no node was changed", s.name, u.DescribeError(err))
		}
	}
	for i, s := range steps {
		began := time.Now()
		now, err := u.change(ctx, s, s.sum)
		if broken := brokenOff(ctx, s, err); broken != nil {
			return broken
		}
		if err != nil {
			fmt.Fprintf(u.Err, "%s: %s\n", s.name, output.Printable(err.Error()))
			if now.SHA256 == s.sum && !now.Upgrading { // it runs the new binary, but is not a healthy member
				i++
			}
			return u.goBack(ctx, steps[:i], s)
		}
		fmt.Fprintf(u.Out, "%s runs %s, and is healthy (%.1f s)\n", s.name, output.Printable(now.Version),
			time.Since(began).Seconds())
	}
	fmt.Fprintf(u.Out, "%d %s upgraded.\n", len(steps), output.Plural(len(steps), "node"))
	if draining := u.draining(ctx, steps); len(draining) > 0 {
		fmt.Fprintf(u.Out, "On %s the old agent ends after its last connection, in %s at the latest.\n",
			strings.Join(draining, ", "), u.DrainTimeout)
	}
	return nil
}

// brokenOff returns an error if the upgrade can neither continue nor roll back, because the command was interrupted or
// has lost its node. err is the result of a node's change.
func brokenOff(ctx context.Context, s *upgradeStep, err error) error {
	const then = "`meshswarm upgrade --dry-run` shows what each node runs"
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted: %s finishes its change or goes back by itself; %s", s.name, then)
	case client.IsErrConnectionFailed(err):
		return fmt.Errorf("the node that this command talks to has stopped, while %s was changing: start it with "+
			"`meshswarm up`; then %s", s.name, then)
	}
	return nil
}

// draining returns the nodes whose old agents still have connections. An agent without any ends within a second.
func (u upgrade) draining(ctx context.Context, steps []*upgradeStep) (names []string) {
	soon := time.Now().Add(time.Second)
	for _, s := range steps {
		now, err := u.ask(ctx, s.id)
		for err == nil && now.Draining && time.Now().Before(soon) {
			time.Sleep(upgradePoll)
			now, err = u.ask(ctx, s.id)
		}
		if err == nil && now.Draining {
			names = append(names, s.name)
		}
	}
	return names
}

// goBack rolls back the nodes that were upgraded before a node failed. It returns the command's error.
func (u upgrade) goBack(ctx context.Context, done []*upgradeStep, failed *upgradeStep) error {
	var stay []string
	for _, s := range slices.Backward(done) {
		err := errors.New("its binary was not installed by this command")
		if s.file != "" {
			_, err = u.change(ctx, s, s.from.SHA256)
		}
		if broken := brokenOff(ctx, s, err); broken != nil {
			return broken
		}
		if err != nil {
			fmt.Fprintf(u.Err, "%s cannot be rolled back: %s\n", s.name, output.Printable(err.Error()))
			stay = append(stay, s.name)
			continue
		}
		fmt.Fprintf(u.Out, "%s is back at %s\n", s.name, output.Printable(s.from.Version))
	}
	result := "the upgrade has failed"
	if len(stay) > 0 {
		result += ", and the new binary stays on " + strings.Join(stay, ", ")
	} else if len(done) > 0 {
		result += ", and was rolled back"
	}
	name := failed.name
	if failed.id == selfNode {
		name = selfNode
	}
	return fmt.Errorf("%s: `meshswarm node logs %s` says more", result, name)
}

// ask returns what a node says about its program.
func (u upgrade) ask(ctx context.Context, id string) (api.Program, error) {
	ctx, cancel := context.WithTimeout(ctx, command.AskTimeout)
	defer cancel()
	return api.New(u.node).Program(ctx, id, false)
}

// inspect is like ask, but the node also reads its binaries, which takes longer.
func (u upgrade) inspect(ctx context.Context, id string) (api.Program, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute+u.Timeout)
	defer cancel()
	return api.New(u.node).Program(ctx, id, true)
}

func (u upgrade) send(ctx context.Context, s *upgradeStep) error {
	if s.file == "" {
		return nil
	}
	fmt.Fprintf(u.Out, "Sending the binary to %s\n", s.name)
	f, err := os.Open(s.file)
	if err != nil {
		return err
	}
	defer f.Close()
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	return api.New(u.node).SendProgram(ctx, s.id, s.sum, f)
}

// removePrograms deletes the binaries that were sent to the nodes, unless a node is upgrading: another command may need
// them. What stays is removed by the next upgrade, or the node's next start.
func (u upgrade) removePrograms(ctx context.Context, steps []*upgradeStep) {
	for _, s := range steps {
		if now, _ := u.ask(ctx, s.id); now.Upgrading {
			return
		}
	}
	for _, s := range steps {
		if s.file != "" {
			ctx, cancel := context.WithTimeout(ctx, command.AskTimeout)
			_ = api.New(u.node).RemovePrograms(ctx, s.id)
			cancel()
		}
	}
}

// change switches a node to the binary with a checksum, and returns when it is healthy with that binary.
func (u upgrade) change(ctx context.Context, s *upgradeStep, sum string) (now api.Program, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*u.Timeout+goBackTimeout) // to stage the program, and to try it
	defer cancel()
	to := u.Upgrade
	to.SHA256 = sum
	// The request may have worked even if its answer is an error, so the node's state decides.
	refusal := api.New(u.node).Upgrade(ctx, s.id, to)
	tick := time.NewTicker(upgradePoll)
	defer tick.Stop()
	late := time.After(u.Timeout)
	for {
		now, err = u.ask(ctx, s.id)
		switch {
		case client.IsErrConnectionFailed(err): // an upgrade does not close the socket
			return now, err
		case err != nil:
		case now.Upgrading:
			err = errors.New("it is still in progress")
		case now.SHA256 != sum && now.Failure != "":
			return now, fmt.Errorf("%s; the node runs %s", now.Failure, now.Version)
		case now.SHA256 != sum && refusal != nil:
			return now, refusal
		case now.SHA256 != sum:
			return now, fmt.Errorf("the node was restarted meanwhile, and runs %s", now.Version)
		default:
			if err = u.checkMember(ctx, s); err == nil {
				return now, nil
			}
		}
		select {
		case <-ctx.Done():
			return now, fmt.Errorf("the outcome of its upgrade is not known: %w", err)
		case <-late:
			if errors.Is(err, errNoStart) {
				return now, err
			}
			fmt.Fprintf(u.Err, "Still waiting for %s: %s\n", s.name, output.Printable(err.Error()))
		case <-tick.C:
		}
	}
}

// errNoStart means that a node could start containers before the upgrade, and cannot with its new binary.
var errNoStart = errors.New("drain the node first, if it needs no tasks")

// checkMember returns an error until the swarm sees an upgraded node as healthy again. Only then is it safe to upgrade
// the next manager.
func (u upgrade) checkMember(ctx context.Context, s *upgradeStep) error {
	if s.id == selfNode {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, command.AskTimeout)
	defer cancel()
	n, _, err := u.node.NodeInspectWithRaw(ctx, s.id)
	switch {
	case err != nil:
		return err
	case health.CannotStart(&n) && !s.noStart && !s.drained:
		return fmt.Errorf("%s; %w", n.Status.Message, errNoStart)
	case n.Status.State != swarm.NodeStateReady && !health.CannotStart(&n):
		return fmt.Errorf("the node is %s", n.Status.State)
	case n.ManagerStatus != nil && n.ManagerStatus.Reachability != swarm.ReachabilityReachable:
		return fmt.Errorf("the manager is %s", n.ManagerStatus.Reachability)
	}
	return nil
}
