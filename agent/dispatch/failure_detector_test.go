package dispatch

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
)

// termWith returns a term with n nodes. The deadline of silent ones has passed; the others have just sent something.
func termWith(t *testing.T, n, silent int) (*term, time.Time) {
	t.Helper()
	clk := newClock()
	d := &Dispatcher{cfg: Config{Clock: clk, Period: DefaultPeriod, Timeout: DefaultTimeout}}
	m := newTerm(d)
	now := clk.Now()
	for i := range n {
		at := now.Add(DefaultTimeout)
		if i < silent {
			at = now
		}
		m.deadlines[fmt.Sprint("n", i)] = at
	}
	return m, now
}

// If a quarter of many nodes seem to be silent, the leader concludes that it is late itself, but only a few times in a
// row.
func TestLeaderDoubtsItself(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ nodes, silent, down int }{
		{1, 1, 1}, {3, 2, 2}, {100, 10, 10}, {100, 24, 24}, {100, 30, 0},
	} {
		m, _ := termWith(t, c.nodes, c.silent)
		if got := len(m.removeSilent()); got != c.down {
			t.Errorf("%d of %d nodes are silent: %d count as down, want %d", c.silent, c.nodes, got, c.down)
		}
	}
	m, _ := termWith(t, 100, 100)
	for range maxExtensions {
		if n := len(m.removeSilent()); n != 0 {
			t.Errorf("%d down at once", n)
		}
		m.cfg.Clock.(*clock).step(DefaultTimeout)
	}
	if n := len(m.removeSilent()); n != 100 {
		t.Errorf("%d down in the end", n)
	}
}

func TestLateLeaderGivesTime(t *testing.T) {
	t.Parallel()
	m, _ := termWith(t, 4, 4)
	m.extendDeadlines(time.Second)
	if n := len(m.removeSilent()); n != 0 {
		t.Errorf("%d down while the leader was late", n)
	}
	m.cfg.Clock.(*clock).step(time.Second)
	if n := len(m.removeSilent()); n != 4 {
		t.Errorf("%d down after that time", n)
	}
}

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
	eventually(t, "registration", func() bool { return slow.proposals.Load() > 0 })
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
		eventually(t, "timeout of "+want.String(), func() bool { return term.timeout() == want })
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
	eventually(t, "an earlier deadline", func() bool {
		term.mu.Lock()
		defer term.mu.Unlock()
		return !term.deadlines["n2"].After(clk.Now().Add(MaxSilence))
	})
	clk.step(MaxSilence)
	f.becomes("n2", swarm.NodeStateDown)
}

func TestLeaderWithoutItsAddress(t *testing.T) {
	t.Parallel()
	m, _ := termWith(t, 2, 2)
	m.cfg.AddrLost = func() bool { return true }
	for range 2 {
		if down := m.removeSilent(); len(down) != 0 {
			t.Errorf("down: %v", down)
		}
		m.cfg.Clock.(*clock).step(maxAddrLost / 2)
	}
	if down := m.removeSilent(); len(down) != 2 {
		t.Errorf("down in the end: %v", down)
	}
}
