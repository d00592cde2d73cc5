package dispatch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state/reason"
)

// session is the leader's side of a node's session.
type session struct {
	term   *term
	node   string
	peer   secrets.Peer
	addr   string // the address that the node calls from
	remote string // the same, host:port
	stream *rpc.Stream
	ctx    context.Context
	cancel context.CancelCauseFunc
	wake   chan struct{} // there is something for the sender to do
	// What the node may send in a second, and how often its facts.
	messageLimit, factsLimit *rate.Limiter

	// Used by the sender only.
	assignments   *assign.Subscription
	seq           uint64
	toldToRenew   bool
	sentTrusts    []string  // the CAs that were sent last
	sentLevel     int       // the swarm's level that was sent last
	storedAs      uint64    // Modified of the node when the store last had its facts ...
	storedVersion uint64    // ... and the version of those facts
	storedWatched *[]string // the watched paths then
	sentWatched   *[]string // the watched paths that were sent last

	waitingFor []uint64 // indexes, for lowWater

	// sending is full while the sender or sendHeartbeats sends something. It guards the next two fields.
	sending     chan struct{}
	sentAt      time.Time
	sentStretch stretch

	mu           sync.Mutex
	facts        Facts
	factsVersion uint64 // counts the changes of facts
	changed      bool   // the store or the facts have changed
	full         bool   // the node has requested all assignments
	ack          uint64
	lowWaterMark uint64 // to be sent; 0: none
	toOpen       []openRequest
	mustRenew    bool      // the node must get a certificate of another CA now
	heard        time.Time // when the last message came, by the machine's clock
	usage        reportedUsage
	cloneNote    reason.Message // see noteClone
	cloneTimer   *time.Timer    // ends cloneNote
}

// maxMessages limits the messages of one node in a second.
const maxMessages = 500

// ServeSession is the handler of POST /v1/session.
func (d *Dispatcher) ServeSession(w http.ResponseWriter, r *http.Request) {
	peer, ok := rpc.PeerFrom(r.Context())
	if !ok {
		rpc.WriteError(w, rpc.ErrNoCertificate)
		return
	}
	t, err := d.current()
	if err == nil {
		err = t.begin()
	}
	if err != nil {
		rpc.WriteError(w, err)
		return
	}
	defer t.handlers.Done()
	if err := t.checkLevel(r, peer.NodeID); err != nil {
		rpc.WriteError(w, err)
		return
	}
	if err := t.checkSession(peer); err != nil {
		rpc.WriteError(w, err)
		return
	}
	t.noteAttempt(peer.NodeID)
	stream, err := rpc.AcceptStream(w, r)
	if err != nil {
		return
	}
	defer stream.Close()
	s := newSession(t, peer, r.RemoteAddr, stream)
	err = s.serve(r.Context())
	t.removeSession(s)
	s.noteClone(reason.Message{})
	d.log.Debug("session ended", "node", s.node, "addr", s.addr, "err", err)
}

// checkSession returns an error if a node may not have a session.
func (t *term) checkSession(peer secrets.Peer) error {
	if t.cfg.Store.View().Node(peer.NodeID) == nil {
		return rpc.ErrUnknownNode
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.arrivals.allow(peer.NodeID) {
		t.refuse(peer.NodeID, "session", "session refused: the node opens them too often")
		return rpc.ErrTooMany.With("the node opens sessions too often; does a copy of it run on another machine?")
	}
	return nil
}

func newSession(t *term, peer secrets.Peer, remote string, stream *rpc.Stream) *session {
	return &session{
		term:         t,
		node:         peer.NodeID,
		peer:         peer,
		addr:         hostOf(remote),
		remote:       remote,
		stream:       stream,
		wake:         make(chan struct{}, 1),
		sending:      make(chan struct{}, 1),
		sentAt:       time.Now(),
		heard:        time.Now(),
		changed:      true,
		messageLimit: limitOf(maxMessages, time.Second),
		factsLimit:   limitOf(20, 10*time.Second),
	}
}

// serve runs the session until it ends, and returns the reason.
func (s *session) serve(parent context.Context) error {
	ctx, cancel := context.WithCancelCause(parent)
	s.ctx, s.cancel = ctx, cancel
	defer cancel(nil)
	stop := context.AfterFunc(ctx, s.stream.Close)
	defer stop()
	stopTerm := context.AfterFunc(s.term.ctx, func() { cancel(errTermOver) })
	defer stopTerm()

	first, err := s.readFirst()
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	stop2 := context.AfterFunc(ctx, s.stream.Close)
	defer stop2()
	g.Go(func() error { return s.sendHeartbeats(ctx) })
	g.Go(func() error {
		if err := s.refuseClone(ctx); err != nil {
			return err
		}
		if err := s.term.addSession(s); err != nil {
			return err
		}
		wakeup.Send(s.term.usageChanged)
		s.assignments.Resume(first.Digest)
		if err := s.welcome(ctx); err != nil {
			return err
		}
		g.Go(s.runReceiver)
		return s.runSender(ctx)
	})
	err = g.Wait()
	if cause := context.Cause(s.ctx); cause != nil {
		err = cause
	}
	return err
}

// readFirst reads the node's first message, and records the facts in it.
func (s *session) readFirst() (upMessage, error) {
	timer := time.AfterFunc(maxBusyTimeouts*s.term.cfg.Timeout, func() { s.cancel(errSilent) })
	defer timer.Stop()
	var first upMessage
	if err := s.stream.Receive(&first); err != nil {
		return first, fmt.Errorf("read facts: %w", err)
	}
	if first.Facts == nil {
		return first, errors.New("read facts: the first message holds none")
	}
	timer.Stop()
	s.setUsage(first.Usage, first.Idle)
	s.setLoad(first.Load)
	return first, s.setFacts(*first.Facts)
}

// welcome stores that the node is ready. From then on its heartbeats count.
func (s *session) welcome(ctx context.Context) error {
	if err := s.register(ctx); err != nil {
		return err
	}
	s.term.extendDeadline(s)
	cfg := s.term.cfg
	return s.send(downMessage{Welcome: &welcome{Period: cfg.Period, Timeout: cfg.Timeout, Term: s.term.number}})
}

// runReceiver handles the node's messages.
func (s *session) runReceiver() error {
	for {
		var m upMessage
		if err := s.stream.Receive(&m); err != nil {
			if errors.Is(err, io.EOF) {
				return errors.New("node closed the session")
			}
			return err
		}
		if !s.messageLimit.Allow() {
			return fmt.Errorf("node sends more than %d messages in a second", maxMessages)
		}
		s.mu.Lock()
		s.heard = time.Now()
		s.mu.Unlock()
		s.term.extendDeadline(s)
		if err := s.handle(m); err != nil {
			return err
		}
	}
}

func (s *session) handle(m upMessage) error {
	if m.Facts != nil {
		if !s.factsLimit.Allow() {
			return errors.New("node describes itself too often")
		}
		if err := s.setFacts(*m.Facts); err != nil {
			return err
		}
		s.markChanged()
	}
	if m.Ending {
		s.term.noteStop(s, m.Absence)
		return errStopped
	}
	if m.Resync {
		s.schedule(func() { s.full = true })
		s.markChanged()
	}
	s.setLoad(m.Load)
	s.setUsage(m.Usage, m.Idle) // before Applied, which tells the leader that it has all clients
	if m.Applied != 0 {
		s.term.lowWater.applied(s, m.Applied)
	}
	if len(m.Ask) > 0 {
		s.term.lowWater.ask(s, m.Ask)
	}
	if m.Refusal != nil {
		s.term.refuseReverse(s.node, *m.Refusal)
	}
	if len(m.Statuses) == 0 {
		return nil
	}
	return s.term.inbox.put(report{
		node: s.node, statuses: m.Statuses,
		done: func() { s.schedule(func() { s.ack = max(s.ack, m.Batch) }) },
	})
}

func (s *session) setFacts(f Facts) error {
	if err := f.check(); err != nil {
		s.term.refuse(s.node, "facts", "node describes itself as no honest node does", "addr", s.addr, "err", err)
		return fmt.Errorf("read facts: %w", err)
	}
	s.schedule(func() { s.facts = f; s.factsVersion++ })
	return nil
}

// markChanged makes the sender send what has changed in the store or the facts.
func (s *session) markChanged() { s.schedule(func() { s.changed = true }) }

// schedule changes what the sender has to do, and wakes it up.
func (s *session) schedule(set func()) {
	s.mu.Lock()
	set()
	s.mu.Unlock()
	wakeup.Send(s.wake)
}

// requestReverse makes the sender request a reverse stream.
func (s *session) requestReverse(o openRequest) {
	s.schedule(func() { s.toOpen = append(s.toOpen, o) })
}

func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return ""
	}
	return host
}

func remoteHost(r *http.Request) string { return hostOf(r.RemoteAddr) }

// limitOf allows n events in a period, all of them at once if need be.
func limitOf(n int, period time.Duration) *rate.Limiter {
	return rate.NewLimiter(rate.Every(period/time.Duration(n)), n)
}

// nodeLimiter has a limit of its own for each node.
type nodeLimiter struct {
	n      int
	period time.Duration

	mu    sync.Mutex
	nodes map[string]*rate.Limiter
}

func newNodeLimiter(n int, period time.Duration) *nodeLimiter {
	return &nodeLimiter{n: n, period: period, nodes: map[string]*rate.Limiter{}}
}

// allow reports whether a node is within its limit, and counts the event if so.
func (l *nodeLimiter) allow(node string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.nodes[node] == nil {
		if len(l.nodes)%64 == 63 { // drop the limits of nodes that are gone
			maps.DeleteFunc(l.nodes, func(_ string, r *rate.Limiter) bool { return r.Tokens() >= float64(l.n) })
		}
		l.nodes[node] = limitOf(l.n, l.period)
	}
	return l.nodes[node].Allow()
}
