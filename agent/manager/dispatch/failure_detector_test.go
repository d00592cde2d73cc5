package dispatch

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
	"github.com/meshswarm/meshswarm/state"
)

// A round lasts until all sessions have computed their updates, or none has for a while.
func TestRound(t *testing.T) {
	t.Parallel()
	r := newRound()
	r.wait(t.Context())
	r.begin([]string{"a", "b"})
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.done("a")
		r.done("stranger")
		r.done("b")
	}()
	r.wait(t.Context())
	<-done
	r.begin([]string{"slow"})
	r.wait(t.Context()) // returns although it is not done
	if r.over() {
		t.Error("over although one is not done")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r.wait(ctx)
}

// slowStore delays all changes while mu is locked.
type slowStore struct {
	Proposer
	mu        sync.RWMutex
	proposals atomic.Int32
}

func (s *slowStore) Propose(ctx context.Context, b state.Batch) (uint64, error) {
	s.proposals.Add(1)
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.Proposer.Propose(ctx, b)
}

// While a busy leader stores that a node is ready, it does not read the node's messages. It must not conclude that the
// node is silent, and must send heartbeats itself.
func TestSlowStoreIsNotSilence(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	clk, slow := newClock(), &slowStore{Proposer: f.proposer}
	m := f.startManager("m1", func(c *Config) { c.Clock, c.Proposer = clk, slow }).lead()
	f.addNode("n1", swarm.NodeRoleWorker)
	slow.mu.Lock()
	c := m.rpcClient(secretstest.Identity(t, f.authority, "n1", secrets.RoleWorker))
	s, err := c.Open(t.Context(), m.addr, rpc.PathSession)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	r := &rawSession{t, s}
	r.send(upMessage{Facts: &Facts{Description: swarm.NodeDescription{Hostname: "n1"}}})
	polltest.Until(t, "registration", func() bool { return slow.proposals.Load() > 0 })
	clk.step(4 * DefaultTimeout)
	if message, err := r.ReceiveRaw(); err != nil || len(message) > 0 {
		t.Errorf("want a heartbeat, got %q, %v", message, err)
	}
	slow.mu.Unlock()
	r.until("welcome", func(d downMessage) bool { return d.Welcome != nil })
	if n := f.store.View().Node("n1"); n.Status.State != swarm.NodeStateReady || len(n.Downs) > 0 {
		t.Errorf("node is %s, was down at %v", n.Status.State, n.Downs)
	}
}

// A silent node whose machine still acknowledges gets more time than a dead one, but not forever.
func TestStarvedNodeGetsTime(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	clk := newClock()
	var dead atomic.Bool
	m := f.startManager("m1", func(c *Config) {
		c.Clock = clk
		c.Acknowledges = func(node, addr string, _ time.Duration) bool {
			return !dead.Load() && node == "n1" && addr != ""
		}
	}).lead()
	f.addNode("n1", swarm.NodeRoleWorker)
	r := m.raw("n1")
	clk.step((maxBusyTimeouts - 1) * DefaultTimeout)
	if s := f.nodeState("n1"); s != swarm.NodeStateReady {
		t.Fatalf("node is %s although its machine acknowledges", s)
	}
	clk.step(DefaultTimeout + DefaultPeriod)
	f.becomes("n1", swarm.NodeStateDown)
	r.ends("silent node")

	m.raw("n1")
	f.becomes("n1", swarm.NodeStateReady)
	dead.Store(true)
	clk.step(DefaultTimeout)
	f.becomes("n1", swarm.NodeStateDown)
}

// A longer heartbeat period in the swarm's spec gives silent nodes more time; a shorter one changes nothing.
func TestHeartbeatPeriodOfSpec(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	clk := newClock()
	m := f.startManager("m1", func(c *Config) { c.Clock = clk }).lead()
	term := m.dispatcher.term
	set := func(d, want time.Duration) {
		t.Helper()
		change(f, f.store.View().Cluster(), func(c *state.Cluster) { c.Spec.Dispatcher.HeartbeatPeriod = d })
		polltest.Until(t, "timeout of "+want.String(), func() bool { return term.timeout() == want })
	}
	set(DefaultPeriod/2, DefaultTimeout)
	set(1000*time.Hour, maxHeartbeat/DefaultPeriod*DefaultTimeout)
	set(4*DefaultPeriod, 4*DefaultTimeout)
	f.addNode("n1", swarm.NodeRoleWorker)
	m.raw("n1")
	clk.step(3 * DefaultTimeout)
	if s := f.nodeState("n1"); s != swarm.NodeStateReady {
		t.Fatalf("node is %s too early", s)
	}
	clk.step(DefaultTimeout)
	f.becomes("n1", swarm.NodeStateDown)

	// A period that was far too long is corrected while a node is silent.
	set(1000*time.Hour, maxHeartbeat/DefaultPeriod*DefaultTimeout)
	f.addNode("n2", swarm.NodeRoleWorker)
	m.raw("n2")
	clk.step(DefaultTimeout)
	set(DefaultPeriod, DefaultTimeout)
	polltest.Until(t, "an earlier deadline", func() bool {
		term.mu.Lock()
		defer term.mu.Unlock()
		return !term.deadlines["n2"].After(clk.Now().Add(MaxSilence))
	})
	clk.step(MaxSilence)
	f.becomes("n2", swarm.NodeStateDown)
}

// The leader follows the store with a delay, so it may see a node as ready after it has marked the node as down. That
// node must not keep a deadline: together with the next node that dies, it would make the leader doubt its own network.
func TestDownNodeKeepsNoDeadline(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	clk := newClock()
	m := f.startManager("m1", func(c *Config) { c.Clock = clk }).lead()
	term := m.dispatcher.term
	f.addNode("n1", swarm.NodeRoleWorker)
	m.raw("n1")
	ready := f.store.View().Node("n1")
	clk.step(DefaultTimeout)
	f.becomes("n1", swarm.NodeStateDown)

	term.handleNodeChange(state.Change{Old: ready, New: ready})
	term.handleNodeChange(state.Change{Old: ready, New: f.store.View().Node("n1")})
	polltest.Until(t, "no deadline for n1", func() bool {
		term.mu.Lock()
		defer term.mu.Unlock()
		_, has := term.deadlines["n1"]
		return !has
	})
}
