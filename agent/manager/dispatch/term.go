package dispatch

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// term is the state of a Dispatcher during one term of leadership.
type term struct {
	*Dispatcher
	ctx      context.Context // ends with the term; for handlers
	handlers sync.WaitGroup  // running handlers; Add under mu while not closed
	inbox    *inbox
	number   uint64 // in Raft
	began    time.Time
	nodes    int // in the swarm; only observe uses it
	stretch  stretch

	mu       sync.Mutex
	closed   bool
	sessions map[string]*session // by node ID
	// deadlines are when a ready or new node counts as down, by node ID.
	deadlines    map[string]time.Time
	lastContact  map[string]contact         // by node ID
	lastArrival  time.Time                  // of a node that had no session in this term before
	stopped      map[string]struct{}        // nodes whose process shut down cleanly and is not back
	heartbeat    atomic.Int64               // the period in the swarm's spec
	newHeartbeat chan struct{}              // capacity 1: that period has changed
	hearing      hearing                    // only watchDeadlines uses it
	reverse      map[string]*pendingReverse // by ID
	reverseCount map[string]int             // reverse streams that are pending or open, by node ID
	arrivals     *nodeLimiter               // of new sessions
	lowWater     *lowWater
	watched      watchedSources
	// assigner computes what each node gets.
	assigner     *assign.Assigner
	computing    chan struct{} // a place for each session that computes its update
	sendingAll   chan struct{} // a place for each session that sends all assignments
	round        *round
	rotationWake chan struct{} // something has changed that rotate may wait for
	// waitedKey is the next mesh key of the node whose key change blocks those of other nodes. waitedKeySince is when
	// the first of them began to wait.
	waitedKey      string
	waitedKeySince time.Time
}

// contact is when a node last sent something, and from where.
type contact struct {
	at     time.Time // zero while the node is being registered: its messages are not read yet
	remote string    // host:port; the connection may outlive the session
	closed bool      // the session ended too soon after at for a timeout, so the network was working
}

func newTerm(d *Dispatcher) *term {
	return &term{
		Dispatcher:   d,
		began:        d.cfg.Clock.Now(),
		sessions:     map[string]*session{},
		deadlines:    map[string]time.Time{},
		lastContact:  map[string]contact{},
		hearing:      hearing{pause: tick, losses: map[string]loss{}, lag: lag.Process},
		stopped:      map[string]struct{}{},
		reverse:      map[string]*pendingReverse{},
		reverseCount: map[string]int{},
		inbox:        newInbox(),
		lowWater:     newLowWater(),
		arrivals:     newNodeLimiter(20, 10*time.Second),
		assigner:     assign.NewAssigner(),
		computing:    make(chan struct{}, runtime.GOMAXPROCS(0)),
		sendingAll:   make(chan struct{}, maxSendingAll),
		round:        newRound(),
		rotationWake: make(chan struct{}, 1),
		newHeartbeat: make(chan struct{}, 1),
	}
}

var (
	errTermOver = errors.New("leadership ended")
	errReplaced = errors.New("node opened a newer session")
	errSilent   = reason.Errorf("heartbeat failure")
	errStopped  = errors.New("the node's process ends")
	errGone     = errors.New("node was removed")
)

// begin counts a running handler, which calls handlers.Done at its end.
func (t *term) begin() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return rpc.ErrUnavailable.With("%v", errTermOver)
	}
	t.handlers.Add(1)
	return nil
}

func (t *term) close() {
	t.mu.Lock()
	t.closed = true
	sessions := t.sessions
	t.sessions = map[string]*session{}
	t.mu.Unlock()
	for _, s := range sessions {
		s.cancel(errTermOver)
	}
}

// addSession makes s the session of its node, and ends an older one.
func (t *term) addSession(s *session) error {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		return errTermOver
	}
	old := t.sessions[s.node]
	t.sessions[s.node] = s
	t.deadlines[s.node] = t.cfg.Clock.Now().Add(t.timeout())
	if _, known := t.lastContact[s.node]; !known {
		t.lastArrival = t.cfg.Clock.Now()
	}
	t.lastContact[s.node] = contact{remote: s.remote}
	delete(t.stopped, s.node)
	t.lowWater.addSession(s)
	s.assignments = t.assigner.Subscribe(s.node)
	t.mu.Unlock()
	wakeup.Send(t.rotationWake) // rotate may wait for this node
	if old != nil {
		t.log.Debug("session replaced", "node", s.node, "addr", s.addr)
		old.cancel(errReplaced)
	}
	return nil
}

// removeSession removes s. The node keeps its deadline: it may come back.
func (t *term) removeSession(s *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.assignments == nil {
		return // it was never added
	}
	if t.sessions[s.node] == s {
		delete(t.sessions, s.node)
		last := t.lastContact[s.node]
		last.closed = last.at.IsZero() || t.cfg.Clock.Now().Sub(last.at) < 2*t.period()
		t.lastContact[s.node] = last
		wakeup.Send(t.usageChanged)
	}
	t.lowWater.removeSession(s)
	t.round.done(s.node)
	s.assignments.Close()
}

func (t *term) session(node string) *session {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sessions[node]
}

// observe follows the store: it keeps a deadline for each node, and wakes the sessions that have something to send.
func (t *term) observe(ctx context.Context) error {
	rounds := pace{gap: roundGap, burst: roundBurst}
	return t.cfg.Store.Follow(ctx, func(view state.View) {
		t.setHeartbeat(view.Cluster())
		var ready []string
		nodes := view.Nodes()
		t.countNodes(len(nodes))
		for _, n := range nodes {
			t.addDeadline(n, max(gracePeriods*t.period(), t.timeout()))
			if n.Answers() {
				ready = append(ready, n.ID)
			}
		}
		t.assigner.Start(view)
		t.lowWater.start(view.Index(), ready)
		t.watched.start(view)
		t.markAllChanged()
	}, func(commits []state.Commit) {
		for _, c := range commits {
			for _, change := range c.Changes {
				if c, ok := change.New.(*state.Cluster); ok {
					t.setHeartbeat(c)
				}
				t.handleNodeChange(change)
			}
		}
		if t.watched.apply(commits) {
			t.markAllChanged()
		}
		start := time.Now()
		concerned := t.assigner.Apply(commits)
		t.lowWater.advance(t.assigner.Index(), concerned)
		t.round.begin(concerned)
		t.markChanged(concerned...)
		t.round.wait(ctx)
		cost := max(time.Since(start), time.Duration(len(concerned))*roundGapPerNode)
		rounds.add(time.Now(), min(cost, maxRoundGap))
		if wait := rounds.wait(time.Now()); wait > 0 {
			_ = ctxtime.Sleep(ctx, wait) // what is committed meanwhile belongs to the next round
		}
	})
}

// handleNodeChange handles a change if it is one of a node.
func (t *term) handleNodeChange(c state.Change) {
	t.wakeRotationFor(c)
	if n, ok := c.New.(*state.Node); ok {
		grace := gracePeriods * t.period()
		if c.Old == nil {
			grace = joinGrace
			t.countNodes(t.nodes + 1)
		}
		if n.Status.State == swarm.NodeStateDown {
			t.dropDeadline(n.ID)
		} else {
			t.addDeadline(n, grace)
		}
		t.lowWater.setReady(n.ID, n.Answers())
		t.markChanged(n.ID) // its session compares it with the node's facts
		return
	}
	n, ok := c.Old.(*state.Node)
	if !ok || c.New != nil {
		return
	}
	t.countNodes(t.nodes - 1)
	t.lowWater.setReady(n.ID, false)
	t.mu.Lock()
	delete(t.deadlines, n.ID)
	delete(t.lastContact, n.ID)
	delete(t.stopped, n.ID)
	s := t.sessions[n.ID]
	t.mu.Unlock()
	if s != nil {
		s.cancel(errGone)
	}
}

// markChanged wakes the sessions of these nodes to send what has changed.
func (t *term) markChanged(nodes ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range nodes {
		if s := t.sessions[id]; s != nil {
			s.markChanged()
		}
	}
}

// markAllChanged is markChanged for all nodes.
func (t *term) markAllChanged() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.sessions {
		s.markChanged()
	}
}
