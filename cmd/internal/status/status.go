// Package status is the command that shows the problems, nodes and services of a swarm on one screen.
package status

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// statusInterval is the pause between two refreshes of status --watch.
	statusInterval = 2 * time.Second
	// statusTimeout limits one refresh of status --watch, in case the node does not answer.
	statusTimeout = 20 * time.Second
)

// swarmStatus is the output of status; its exported fields are those of --format.
type swarmStatus struct {
	Node statusSelf
	// Problems, Nodes and Services are empty unless the node is a manager.
	Problems []health.Problem
	Nodes    []statusNode
	Services []statusService
	// OlderDefaults has, by stack, the names of today's defaults that it lacks.
	OlderDefaults map[string][]string
	// Sleepers has the stacks with an idle time.
	Sleepers map[string]api.Sleeper
	// Backups has the volume sets, if the swarm has any off-site backups.
	Backups []health.Backup
	// Verification has the schedule of `backup --verify`, and its last outcome.
	Verification state.Verification

	// note says why there are no lists.
	note string
}

// statusSelf is the node that answers.
type statusSelf struct {
	ID, Hostname, Role, Addr string
	State                    swarm.LocalNodeState
	// Error is why the node is not in a working swarm.
	Error string
	// Waiting has a line for each of its tasks that does not run while it has no leader.
	Waiting []string
}

// Command is `status`.
func Command(p *command.Program) *cli.Command {
	var format string
	var watch bool
	return &cli.Command{
		Name: "status", Aliases: []string{"info"},
		Usage: "Show the swarm on one screen: its problems, all nodes and all services",
		Flags: []cli.Flag{
			flags.String(&format, "format", command.InspectUsage),
			flags.Bool(&watch, "watch,w", "Refresh the output whenever it changes, until you press Ctrl-C"),
		},
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			render, err := statusRenderer(format)
			if err != nil {
				return err
			}
			if watch {
				return watchStatus(c.Context, p, node, render, format == "", statusInterval)
			}
			text, err := statusText(c.Context, p, node, render)
			fmt.Fprint(p.Out, text)
			return err
		}),
	}
}

// statusText reads and renders the status. It may return both a text and an error: what the node knows by itself, and
// why the rest is missing.
func statusText(ctx context.Context, p *command.Program, node *client.Client, render renderStatus) (string, error) {
	own := api.New(node)
	reads := append(health.Reads(node, own), api.Reading(node.Info), api.Reading(own.Machine))
	ctx, stop := p.ReadAhead(ctx, node, reads...)
	defer stop()

	s, err := readStatus(ctx, node)
	if s == nil {
		return "", err
	}
	if err != nil {
		s.Node.Error = err.Error()
	}
	var text strings.Builder
	if err := render(&text, s); err != nil {
		return "", &command.StatusError{Code: 64, Err: fmt.Errorf("template parsing error: %w", err)}
	}
	return text.String(), err
}

// watchStatus refreshes the status until ctx ends. If the node does not answer, it shows the error and continues.
func watchStatus(
	ctx context.Context, p *command.Program, node *client.Client, render renderStatus, asTable bool,
	pause time.Duration,
) error {
	_, _, live := output.TerminalSize(p.Out)
	live = live && asTable
	if live {
		fmt.Fprint(output.Unfiltered(p.Out), "\x1b[H\x1b[2J")
	}
	for last := ""; ; {
		look, cancel := context.WithTimeout(ctx, statusTimeout)
		text, err := statusText(look, p, node, render)
		cancel()
		if ctx.Err() != nil {
			return nil
		}
		if _, usage := errors.AsType[*command.StatusError](err); usage {
			return err
		}
		failure := ""
		if err != nil {
			failure = "error: " + p.DescribeError(err) + "\n"
		}
		switch {
		case live:
			width, height, _ := output.TerminalSize(p.Out)
			fmt.Fprint(output.Unfiltered(p.Out), screen(text+failure, width, height))
		case text+failure != last:
			if last != "" && asTable {
				fmt.Fprintln(p.Out)
			}
			fmt.Fprint(p.Out, text)
			fmt.Fprint(p.Err, failure)
		}
		last = text + failure
		if ctxtime.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// screen returns the terminal codes that draw a text over the previous one, cut to the terminal's size.
func screen(text string, width, height int) string {
	var lines []string
	width = max(width-1, 2*len(problemIndent))
	for line := range strings.Lines(output.EscapeControls(text, output.LayoutCodes)) {
		line = strings.TrimRight(line, " \n")
		if isProblemLine(line) {
			lines = append(lines, wrap(line, width)...) // its reason is at the end
		} else {
			lines = append(lines, line)
		}
	}
	if room := max(height-1, 2); len(lines) > room {
		lines = append(lines[:room-1], fmt.Sprintf("… and %d more lines", len(lines)-room+1))
	}
	out := bytes.NewBufferString("\x1b[H")
	for _, line := range lines {
		fmt.Fprintf(out, "%s\x1b[K\n", output.Ellipsis(line, width))
	}
	return out.String() + "\x1b[J"
}

// problemIndent is as wide as the severity before a problem.
const problemIndent = "         "

// isProblemLine reports whether a line begins with the severity of a problem.
func isProblemLine(line string) bool {
	label, _, found := strings.Cut(line, ":")
	return found && slices.Contains([]string{health.Error, health.Warning, health.Info}, label)
}

// wrap breaks a problem at spaces into at most three lines.
func wrap(line string, width int) (lines []string) {
	for text := []rune(line); len(text) > width && len(lines) < 2; text = []rune(line) {
		head := string(text[:width+1])
		at := strings.LastIndexByte(head, ' ')
		if at <= len(problemIndent) {
			break
		}
		lines, line = append(lines, line[:at]), problemIndent+line[at+1:]
	}
	return append(lines, line)
}

// readStatus returns nil if the node does not answer.
func readStatus(ctx context.Context, node *client.Client) (*swarmStatus, error) {
	info, err := node.Info(ctx)
	if err != nil {
		return nil, err
	}
	in := info.Swarm
	s := &swarmStatus{
		Node:     statusSelf{ID: in.NodeID, Hostname: info.Name, Addr: in.NodeAddr, State: in.LocalNodeState},
		Problems: []health.Problem{}, Nodes: []statusNode{}, Services: []statusService{},
		OlderDefaults: map[string][]string{}, Sleepers: map[string]api.Sleeper{}, Backups: []health.Backup{},
	}
	if in.LocalNodeState != swarm.LocalNodeStateActive {
		s.Node.Error = cmp.Or(in.Error, string(in.LocalNodeState))
		return s, nil
	}
	machine, _ := api.New(node).Machine(ctx) // it only adds details
	s.Node.Hostname, s.Node.Role = cmp.Or(machine.Hostname, info.Name), "manager"
	s.Node.Waiting = machine.Waiting
	switch {
	case in.ControlAvailable:
		err := s.readSwarm(ctx, node)
		if errdefs.IsUnavailable(err) {
			err = s.explainNoLeader(ctx, node, err)
		}
		return s, err
	case command.IsManager(ctx, node):
		return s, s.explainNoLeader(ctx, node, errors.New("this manager cannot reach a majority of the managers, so "+
			"it cannot report on the swarm: "+command.LostMajority))
	case machine.NoLeader:
		s.Node.Error = "it reaches no leader"
		s.note = "It cannot reach a leader: see `meshswarm doctor`.\n"
	}
	s.Node.Role = "worker"
	s.note += "Only managers can list the nodes and services: run this command on a manager.\n"
	return s, nil
}

// explainNoLeader adds the problems of a swarm without a leader. It returns the command's error, which is ifMissing
// unless enough managers run.
func (s *swarmStatus) explainNoLeader(ctx context.Context, node *client.Client, ifMissing error) error {
	managers, _ := api.New(node).Managers(ctx) // without an answer, ifMissing has to do
	s.Problems = append(s.Problems, health.Leaderless(managers)...)
	if health.MajorityRuns(managers) || health.OldManagers(managers) != "" { // no manager is lost
		return errors.New("this manager cannot report on the swarm until an election succeeds")
	}
	return ifMissing
}

func (s *swarmStatus) readSwarm(ctx context.Context, node *client.Client) error {
	all, err := health.Read(ctx, node, api.New(node), nil)
	if err != nil {
		return err
	}
	s.Problems = append(s.Problems, all.Problems(time.Now())...)
	s.Nodes = statusNodes(all.Nodes, all.Tasks, all.Stats)
	s.Services = statusServices(all.Services, all.Tasks, all.Stats)
	s.Backups = statusBackups(all.Nodes, all.Stats, time.Now())
	maps.Copy(s.OlderDefaults, all.Stats.OlderDefaults)
	maps.Copy(s.Sleepers, all.Stats.Sleepers)
	s.Verification = all.Stats.Verification
	return nil
}
