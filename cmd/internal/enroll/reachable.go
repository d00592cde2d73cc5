package enroll

import (
	"context"
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/reach"
)

// checksAtOnce is how many machines have their ports checked at the same time.
const checksAtOnce = 4

// readyMachine is a machine whose node has become Ready.
type readyMachine struct {
	machine
	node swarm.Node
}

// closedPorts connects to the ports of the machines that are Ready, and returns warnings about those that are closed.
func (a *adding) closedPorts(ctx context.Context) []string {
	if len(a.ready) == 0 {
		return nil
	}
	s, err := reach.Read(ctx, a.swarm)
	if err != nil {
		return []string{"WARNING: no ports were checked: " + output.Printable(output.OneLine(a.DescribeError(err)))}
	}
	warnings := make([][]string, len(a.ready))
	var g errgroup.Group
	g.SetLimit(checksAtOnce)
	for i, m := range a.ready {
		g.Go(func() error {
			warnings[i] = m.closedPorts(ctx, s)
			return nil
		})
	}
	_ = g.Wait() // none fails
	return slices.Concat(warnings...)
}

func (m readyMachine) closedPorts(ctx context.Context, s *reach.Swarm) (warnings []string) {
	at := command.DirectSSHAddr(ctx, m.url)
	if !at.IsValid() {
		at = s.Address(m.node, nil)
	}
	if !at.IsValid() {
		return []string{m.name + ": note: its ports were not checked, because ssh does not connect to it directly"}
	}
	for _, f := range s.Check(ctx, m.node, at) {
		if f.State != api.FindingOK {
			warnings = append(warnings, fmt.Sprintf("WARNING: %s: %s.\n    -> %s", m.name,
				output.Printable(output.OneLine(f.Found)), f.Fix))
		}
	}
	return warnings
}
