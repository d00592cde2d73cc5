package agent

import (
	"context"
	"time"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// movedPatience is how long a node that starts with another address waits for the leader's answer before it uses its
// last assignments. If it is a clone, it would run the original's tasks and take its place in the mesh.
const movedPatience = 4 * time.Second

// lastAssignments are the assignments on disk, with which a node resumes before it has heard from the leader.
type lastAssignments struct {
	assignments *dataplane.Assignments
	// held are the assignments from disk that run applies later, because the node's address has changed.
	held state.Assignments
}

// load reads the assignments, and applies them unless the node's address has changed since they were saved. During an
// upgrade it always applies them.
func (l *lastAssignments) load(s config.Settings, seal *secrets.Sealer, nodeID string, upgrade bool) {
	last, err := datadir.LoadAssignments(s.DataDir, seal)
	if err != nil {
		s.Logger.Warn("cannot read the last assignments; the leader sends them again", "err", err)
	}
	was, now := last.Nodes[nodeID].Mesh.Endpoint.Addr(), s.MeshAt.Addr()
	moved := was.IsValid() && was != now && !now.IsUnspecified()
	if moved && !upgrade {
		l.held = last
		l.assignments.Hold(last)
	} else {
		l.assignments.Restore(last)
	}
}

// run applies the assignments of a node that has moved, if no leader has answered in time.
func (l *lastAssignments) run(ctx context.Context) error {
	if len(l.held.Nodes) > 0 && ctxtime.Sleep(ctx, movedPatience) == nil {
		l.assignments.Restore(l.held)
	}
	l.held = state.Assignments{}
	return nil
}
