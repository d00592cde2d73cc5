package dispatch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// A node that waits for an index gets the mark only when the store is in effect on every node up to there.
func TestWaitForIndex(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	n1, n2 := f.startNode("n1", m), f.startNode("n2", m)
	f.becomes("n1", swarm.NodeStateReady)
	f.becomes("n2", swarm.NodeStateReady)
	f.addNode("n3", swarm.NodeRoleWorker) // never had a session, so it does not count
	known := func(n *node, index uint64) chan error {
		done := make(chan error, 1)
		go func() { done <- n.client.WaitForIndex(t.Context(), index) }()
		return done
	}
	if err := <-known(n1, f.store.Index()); err != nil {
		t.Fatal(err)
	}

	hold := make(chan struct{})
	n2.mu.Lock()
	n2.hold = hold
	n2.mu.Unlock()
	f.addNode("n4", swarm.NodeRoleWorker) // a change that all nodes get
	index := f.store.Index()
	polltest.Until(t, "n2 has it", func() bool { n2.mu.Lock(); defer n2.mu.Unlock(); return len(n2.last.Nodes) == 4 })
	polltest.Until(t, "n1 has it", func() bool { n1.mu.Lock(); defer n1.mu.Unlock(); return len(n1.last.Nodes) == 4 })
	asks := func() bool {
		l := m.dispatcher.term.lowWater
		l.mu.Lock()
		defer l.mu.Unlock()
		_, at, ok := l.waiting.Min()
		return ok && at == index
	}
	waits := known(n1, index)
	polltest.Until(t, "n1 asks", asks)
	if err := <-known(n1, index-1); err != nil {
		t.Errorf("waiting for the index before: %v", err)
	}
	select {
	case err := <-waits:
		t.Errorf("reached before it is in effect on n2: %v", err)
	default:
	}
	short, cancel := context.WithCancelCause(t.Context())
	why := errors.New("long enough")
	cancel(why)
	if err := n1.client.WaitForIndex(short, index); !errors.Is(err, why) {
		t.Errorf("a context that ended: %v", err)
	}
	close(hold)
	if err := <-waits; err != nil {
		t.Error(err)
	}

	// A node without a session holds the mark until it is down.
	n2.stop()
	polltest.Until(t, "one session", func() bool { return m.dispatcher.sessionCount() == 1 })
	f.addNode("n5", swarm.NodeRoleWorker)
	if s := f.nodeState("n2"); s != swarm.NodeStateReady {
		t.Fatalf("n2 is %s at once", s)
	}
	index = f.store.Index()
	waits = known(n1, index)
	polltest.Until(t, "n1 has it", func() bool { n1.mu.Lock(); defer n1.mu.Unlock(); return len(n1.last.Nodes) == 5 })
	polltest.Until(t, "n1 asks", asks)
	select {
	case err := <-waits:
		t.Fatalf("reached before n2 is down: %v", err)
	case <-time.After(DefaultPeriod): // n1 reports its own index meanwhile
	}
	m.expire("n2")
	if err := <-waits; err != nil {
		t.Error(err)
	}
	if s := f.nodeState("n2"); s != swarm.NodeStateDown {
		t.Errorf("reached while n2 is %s", s)
	}

	// The next leader's mark begins at zero, until the nodes have sessions with it.
	m.stopTerm()
	waits = known(n1, f.store.Index()+1)
	m.lead()
	f.addNode("n6", swarm.NodeRoleWorker)
	if err := <-waits; err != nil {
		t.Error(err)
	}
}

// TestLowWater: whatever sessions and nodes do, the mark is never higher than the index that is in effect on a ready
// node, and reaches the store's index when all nodes are up to date.
func TestLowWater(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		l := newLowWater()
		w := &lowWaterModel{l: l, index: 1, nodes: map[string]*modelNode{}}
		for _, id := range []string{"a", "b", "c"} {
			w.nodes[id] = &modelNode{id: id}
		}
		l.start(1, nil)
		for range rapid.IntRange(1, 60).Draw(r, "steps") {
			w.step(r)
			for id, n := range w.nodes {
				if mark := l.mark(); n.ready && mark > n.inForce(w.index) {
					r.Fatalf("the mark is %d, but %s has %d of %d", mark, id, n.inForce(w.index), w.index)
				}
			}
		}
		for _, n := range w.nodes {
			w.setReady(n, true)
			w.open(n)
			w.compute(n)
			w.apply(n)
		}
		if _, _, behind := l.behind.Min(); l.mark() != w.index || behind {
			r.Fatalf("the mark is %d of %d when all nodes are up to date", l.mark(), w.index)
		}
		s := w.nodes["a"].session
		l.ask(s, []uint64{w.index + 2, w.index + 1})
		l.advance(w.index+1, nil)
		if s.lowWaterMark != w.index+1 || !slices.Equal(s.waitingFor, []uint64{w.index + 2}) {
			r.Fatalf("got %d, want %d; still waits for %v", s.lowWaterMark, w.index+1, s.waitingFor)
		}
	})
}

// modelNode is a node that records which indexes of the store concern it.
type modelNode struct {
	id        string
	ready     bool
	session   *session
	concerned []uint64 // all indexes with changes for it
	deltas    []uint64 // sent in this session, not applied
	full      bool     // the session has sent all assignments
	applied   uint64
	everFull  bool // assignments have been applied
}

// inForce returns the index up to which all changes are in effect on the node.
func (n *modelNode) inForce(store uint64) uint64 {
	if !n.everFull {
		return 0
	}
	for _, c := range n.concerned {
		if c > n.applied {
			return c - 1
		}
	}
	return store
}

type lowWaterModel struct {
	l     *lowWater
	index uint64
	nodes map[string]*modelNode
}

func (w *lowWaterModel) step(r *rapid.T) {
	n := w.nodes[rapid.SampledFrom([]string{"a", "b", "c"}).Draw(r, "node")]
	switch rapid.SampledFrom([]string{"commit", "ready", "down", "open", "close", "compute", "apply"}).Draw(r, "what") {
	case "commit":
		w.index++
		var concerned []string
		for _, id := range []string{"a", "b", "c"} {
			if rapid.Bool().Draw(r, fmt.Sprint("concerns ", id)) {
				concerned = append(concerned, id)
				w.nodes[id].concerned = append(w.nodes[id].concerned, w.index)
			}
		}
		// The session may compute its update before advance is called.
		if rapid.Bool().Draw(r, "early update") {
			w.compute(n)
		}
		w.l.advance(w.index, concerned)
	case "ready":
		w.setReady(n, true)
	case "down":
		w.setReady(n, false)
	case "open":
		w.open(n)
	case "close":
		if n.session != nil {
			w.l.removeSession(n.session)
			n.session = nil
		}
	case "compute":
		w.compute(n)
	case "apply":
		w.apply(n)
	}
}

func (w *lowWaterModel) setReady(n *modelNode, ready bool) {
	if ready && n.session == nil {
		return // only a session makes a node ready
	}
	n.ready = ready
	w.l.setReady(n.id, ready)
}

func (w *lowWaterModel) open(n *modelNode) {
	n.session = &session{node: n.id, wake: make(chan struct{}, 1)}
	n.deltas, n.full = nil, false
	w.l.addSession(n.session)
}

func (w *lowWaterModel) compute(n *modelNode) {
	if n.session == nil {
		return
	}
	last := n.applied
	if len(n.deltas) > 0 {
		last = n.deltas[len(n.deltas)-1]
	}
	sends := !n.full || slices.ContainsFunc(n.concerned, func(c uint64) bool { return c > last && c <= w.index })
	if sends {
		n.deltas = append(n.deltas, w.index)
		n.full = true
	}
	w.l.computed(n.session, w.index, sends)
}

func (w *lowWaterModel) apply(n *modelNode) {
	if n.session == nil || len(n.deltas) == 0 {
		return
	}
	n.applied, n.everFull = n.deltas[len(n.deltas)-1], true
	n.deltas = nil
	w.l.applied(n.session, n.applied)
}

func TestWaitingIsLimited(t *testing.T) {
	t.Parallel()
	l := newLowWater()
	s := &session{node: "a", wake: make(chan struct{}, 1)}
	l.addSession(s)
	l.setReady("a", true)
	for i := range uint64(3 * maxWaitingFor) {
		l.ask(s, []uint64{i + 1, i + 1})
	}
	if len(s.waitingFor) != maxWaitingFor || s.waitingFor[0] != 2*maxWaitingFor+1 {
		t.Errorf("waits for %d indexes from %d", len(s.waitingFor), s.waitingFor[0])
	}
	l.removeSession(s)
	if _, _, ok := l.waiting.Min(); ok {
		t.Error("a session that has ended still waits")
	}
	l.setReady("a", false)
	if len(l.nodes) != 0 {
		t.Errorf("%d nodes are left", len(l.nodes))
	}
}

// A node that reports an index that it was never sent does not move the mark.
func TestLowWaterOfLiar(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	n := f.startNode("n1", m)
	f.becomes("n1", swarm.NodeStateReady)
	f.addNode("liar", swarm.NodeRoleWorker)
	r := m.raw("liar")
	f.becomes("liar", swarm.NodeStateReady)
	r.until("full", func(d downMessage) bool { return d.Delta != nil })
	claimed := uint64(0)
	polltest.Until(t, "the claim is received", func() bool {
		l := m.dispatcher.term.lowWater
		l.mu.Lock()
		liar := *l.nodes["liar"]
		l.mu.Unlock()
		// A claim counts only for what was sent before it, so another delta needs another claim. No delta may be left
		// on its way.
		if !liar.upToDate() && liar.applied >= claimed && liar.sent > liar.applied {
			claimed = liar.sent
			r.send(upMessage{Applied: 1 << 60})
		}
		return liar.upToDate()
	})
	f.addNode("n2", swarm.NodeRoleWorker)
	index := f.store.Index()
	r.until("delta", func(d downMessage) bool { return d.Delta != nil && d.Delta.Index >= index })
	polltest.Until(t, "n1 has it", func() bool { n.mu.Lock(); defer n.mu.Unlock(); return len(n.last.Nodes) == 3 })
	done := make(chan error, 1)
	go func() { done <- n.client.WaitForIndex(t.Context(), index) }()
	for begin := time.Now(); time.Since(begin) < DefaultPeriod; { // shorter than the timeout
		if err := r.Send(nil); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-done:
			t.Fatalf("reached although the other node has not reported it: %v", err)
		case <-time.After(DefaultPeriod / 10):
		}
	}
	r.send(upMessage{Applied: index})
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// A node reports its index in each session, even if nothing has changed. Otherwise all others would wait for it.
func TestAppliedIsSentInEachSession(t *testing.T) {
	t.Parallel()
	k := newLowWaterClient()
	for range 2 {
		k.reset()
		if applied, _ := k.take(); applied != 0 {
			t.Errorf("sent %d before the session brought assignments", applied)
		}
		k.apply(7)
		if applied, _ := k.take(); applied != 7 {
			t.Errorf("sent %d, want 7", applied)
		}
	}
}
