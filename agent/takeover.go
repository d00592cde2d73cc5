package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/agent/node/parent"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
)

const (
	// trialTime is how long a new agent has to stay healthy.
	trialTime = 2 * time.Second
	// settleTime limits the wait for the health of an agent that has come back after a failed upgrade.
	settleTime = 15 * time.Second
)

// takeover is the new agent's side of an upgrade; handover.go has the old agent's. After it has taken over, the new
// agent is on trial: the parent goes back to the old binary unless it becomes healthy. A *takeover is nil in an agent
// that no upgrade has started.
type takeover struct {
	release
	listeners []int // the descriptors for release.Sockets
	// old is the connection to the old agent; nil if that has ended, or once the data plane is taken over.
	old *handover.Conn
	// done is set when the first membership has its data plane. judged is closed when the upgrade's outcome is known.
	done   atomic.Bool
	judged chan struct{}
}

// awaitRelease waits for the old agent's release message, after which this agent may use the data directory. If the old
// agent ends without sending it, this agent starts without its sockets.
func awaitRelease(ctx context.Context, c config.Config) (*takeover, error) {
	t := &takeover{judged: make(chan struct{})}
	select {
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case t.old = <-c.Parent.Predecessor:
	}
	old := t.old
	defer context.AfterFunc(ctx, func() { _ = old.Close() })()
	var err error
	t.listeners, err = old.Receive(&t.release)
	switch {
	case errors.Is(err, io.EOF):
		c.Logger.Warn("the old agent has ended before its handover: starting without")
		t.old = nil
		t.DrainTimeout = api.DefaultDrainTimeout
		return t, old.Close()
	case err != nil:
		return nil, fmt.Errorf("take over from the old agent: %w", err)
	}
	return t, nil
}

// inherit makes a node that does not run yet the successor in an upgrade.
func (d *daemon) inherit(t *takeover) error {
	d.takeover = t
	d.upgrader.request = api.Upgrade{Timeout: api.DefaultUpgradeTimeout, DrainTimeout: t.DrainTimeout}
	return d.sockets.Inherit(t.Sockets, t.listeners)
}

// adopt moves the old agent's data plane into p, and reports whether there was one to take over. Only the first call
// can find one.
func (t *takeover) adopt(ctx context.Context, p *dataplane.Plane) (bool, error) {
	if t == nil {
		return false, nil
	}
	defer t.done.Store(true)
	old := t.old
	t.old = nil
	if old == nil {
		return false, nil
	}
	return p.TakeOver(ctx, old, t.Tasks)
}

// onTrial reports whether the upgrade that has started this agent may still fail.
func (t *takeover) onTrial() bool {
	if t == nil {
		return false
	}
	select {
	case <-t.judged:
		return false
	default:
		return true
	}
}

// level returns the level that the node reports. On trial it reports at most the old binary's level: if the swarm's
// level rose, the node could not go back to that binary.
func (t *takeover) level() int {
	if t.onTrial() && t.Level > 0 {
		return min(state.Level, t.Level)
	}
	return state.Level
}

// draining reports whether an earlier agent still has connections.
func (t *takeover) draining(p *dataplane.Plane) bool {
	return t != nil && t.done.Load() && p.Stack.HasPredecessor()
}

// health describes what works on a node. A new agent is healthy when everything works that worked with the old agent.
type health struct {
	// Member: the node is in a swarm, and ready. Session: it has one with the leader.
	Member  bool `json:"Member,omitempty"`
	Session bool `json:"Session,omitempty"`
	// Raft: it is a manager that knows the leader.
	Raft bool `json:"Raft,omitempty"`
	// Mesh: another node answers, or none is up.
	Mesh bool `json:"Mesh,omitempty"`
	// PortErrors is control.Status.PortErrors.
	PortErrors map[string]string `json:"PortErrors,omitempty"`
}

func (d *daemon) health() (h health) {
	m := d.membership()
	if m == nil {
		return h
	}
	st := d.Status()
	h = health{Member: st.State == swarm.LocalNodeStateActive, Session: !st.NoLeader, PortErrors: st.PortErrors}
	if c, ok := m.status.cluster(); ok {
		leader, _ := c.Leader()
		h.Raft = leader != ""
	}
	others := false
	for id, n := range m.assignments.Get().Nodes {
		if id != st.NodeID && !n.Down && n.Mesh.Addr.IsValid() {
			others = true
			h.Mesh = h.Mesh || m.plane.Mesh.Reachable(n.Mesh.Addr)
		}
	}
	h.Mesh = h.Mesh || !others
	return h
}

// lacks returns the first thing that worked before and does not now, "" if there is none.
func (h health) lacks(before health) string {
	switch {
	case before.Session && !h.Session:
		return "it has no session with the leader"
	case before.Member && !h.Member:
		return "it is not an active member of the swarm"
	case before.Raft && !h.Raft:
		return "its manager finds no leader"
	case before.Mesh && !h.Mesh:
		return "it reaches no other node in the mesh"
	}
	if why := portrange.NewError(before.PortErrors, h.PortErrors); why != "" {
		return "it cannot publish " + why
	}
	return ""
}

// standTrial reports this agent's health to the parent, until the parent has decided the upgrade's outcome or ctx ends.
// The agent counts as healthy once it has lacked nothing for trialTime.
func (d *daemon) standTrial(ctx context.Context) {
	since := time.Now()
	for d.takeover.onTrial() && ctxtime.Sleep(ctx, parent.Heartbeat) == nil {
		st := d.Status()
		if !d.takeover.done.Load() && st.State == swarm.LocalNodeStatePending {
			since = time.Now()
			continue
		}
		lacks := d.health().lacks(d.takeover.Health)
		if lacks == "" {
			if _, err := d.engine.Ping(ctx); err != nil {
				lacks = "its container engine does not answer: " + err.Error()
			}
		}
		switch {
		case lacks != "":
			since = time.Now()
			d.cfg.Parent.TookOver(lacks)
		case time.Since(since) < trialTime:
			d.cfg.Parent.TookOver(fmt.Sprintf("it has been so for less than %s", trialTime))
		default:
			d.cfg.Parent.Healthy()
		}
	}
}

// awaitHealth returns when everything that worked before has worked again for trialTime, or after settleTime. It is for
// an agent of the old binary that comes back after a failed upgrade. That agent has no trial, and hears the outcome
// before it has opened its ports, so the inherited sockets must stay open until then.
func awaitHealth(ctx context.Context, before health, now func() health) {
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	for since := time.Now(); time.Since(since) < trialTime && ctxtime.Sleep(ctx, parent.Heartbeat) == nil; {
		if now().lacks(before) != "" {
			since = time.Now()
		}
	}
}
