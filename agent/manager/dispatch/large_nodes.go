package dispatch

import (
	"context"
	"errors"
	"fmt"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A node's labels and facts together may fill an entry of the log. Such a node must not end the term, or lose the
// session that its tasks depend on.

// markLargeDown is markDown for nodes that do not fit into one entry.
func (t *term) markLargeDown(ctx context.Context, nodes []string) error {
	if half := len(nodes) / 2; half > 0 {
		if err := t.markDown(ctx, nodes[:half]); err != nil {
			return err
		}
		return t.markDown(ctx, nodes[half:])
	}

	id := nodes[0]
	isDown := false
	err := state.Transact(ctx, t.cfg.Store, t.cfg.Proposer.Propose, func(v state.View) (state.Batch, error) {
		old := v.Node(id)
		isDown = old != nil && t.session(id) == nil
		if !isDown {
			return state.Batch{}, nil
		}

		n := old.Clone()
		dropRepeated(n)
		n.Status.State, n.Down = swarm.NodeStateDown, t.cfg.Clock.Now()
		return state.UpdateBatch(n, n.Down), nil
	})
	switch {
	case errors.Is(err, state.ErrTooLarge):
		t.log.Error("node is down, and too large to be stored as such: remove some of its labels", "node", id)
	case err != nil:
		return fmt.Errorf("mark node down: %w", err)
	case isDown:
		t.metrics.down.Inc()
		t.log.Warn("node is down", "node", id, "err", errSilent)
	}
	return nil
}

// dropRepeated makes room in a node. It drops facts that the node reports again, and that no running task depends on.
func dropRepeated(n *state.Node) {
	n.PortErrors, n.PortsElsewhere, n.Unreached, n.HostPrefixes = nil, nil, nil, nil
	n.Disk, n.Downs = state.Disk{}, nil
	n.Status.Message, n.Reasons = "", ""
}

// asFull changes a node that is too large with its new facts. It keeps its former lists. The leader no longer knows
// where its data is, so it gets no new tasks, and its message says why.
func asFull(n, old *state.Node) {
	dropRepeated(n)
	n.Volumes, n.Paths, n.BindSources = old.Volumes, old.Paths, old.BindSources
	n.MachinePaths = old.MachinePaths
	n.Status.State = swarm.NodeStateDisconnected
	n.SetMessage(reason.Public(state.FullNode))
}
