package dispatch

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// setLevel also sets levels that this program does not support.
func (f *swarmFixture) setLevel(level int) {
	f.t.Helper()
	old := f.store.View().Cluster()
	c := old.Clone()
	c.Level = level
	op := state.Op{Action: state.Update, Object: c, Expected: old.Modified}
	if err := f.store.Apply(f.store.Index()+1, state.Batch{Ops: []state.Op{op}, Time: time.Now()}); err != nil {
		f.t.Fatal(err)
	}
}

// Nodes get the swarm's level. One whose program is too old gets no session, and the store says why it is down.
func TestSessionLevel(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	slow := &slowStore{Proposer: f.proposer}
	m := f.startManager("m1", func(c *Config) { c.Proposer = slow }).lead()
	setLevel := func(level int) {
		slow.mu.Lock() // or a proposal of the leader could take the same index
		defer slow.mu.Unlock()
		f.setLevel(level)
	}
	f.addNode("n1", swarm.NodeRoleWorker)
	s := m.raw("n1")
	s.until("the level", func(m downMessage) bool { return m.Level == state.Oldest })

	// A program that sends no level counts as level 1.
	f.addNode("old", swarm.NodeRoleWorker)
	change(f, f.store.View().Node("old"), func(n *state.Node) {
		n.Status.State = swarm.NodeStateDown
		state.SetProgram(&n.Description, state.Program{Version: "v0.2.0", Level: state.Level})
	})
	ctx := rpc.WithPeer(t.Context(), secrets.Peer{NodeID: "old"})
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, rpc.PathSession, nil)
	w := httptest.NewRecorder()
	m.dispatcher.ServeSession(w, r)
	n := f.store.View().Node("old")
	if w.Code != http.StatusForbidden || !strings.Contains(n.Status.Message, "older than its swarm allows") ||
		state.ProgramOf(n.Description).Level != 1 {
		t.Errorf("answered %d %s; the node is %+v, %+v", w.Code, w.Body, n.Status, state.ProgramOf(n.Description))
	}

	f.addNode("n2", swarm.NodeRoleWorker)
	setLevel(state.Level + 1)
	s.until("the new level", func(m downMessage) bool { return m.Level == state.Level+1 })
	late := f.runNode("n2", m)
	polltest.Until(t, "the client to give up", func() bool { return late.renews.Load() == -1 })
}
