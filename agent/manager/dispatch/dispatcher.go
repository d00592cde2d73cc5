package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/state"
)

// Proposer changes the store through raft. Apply's sentinel errors survive errors.Is.
type Proposer interface {
	Propose(ctx context.Context, b state.Batch) (uint64, error)
}

// maxOps limits a batch, like in Swarm.
const maxOps = 200

// Clock is the leader's clock.
type Clock interface {
	Now() time.Time
	// Timer fires once on the channel at that time, or at once if that is past. stop releases it.
	Timer(at time.Time) (fired <-chan time.Time, stop func())
}

// systemClock is the machine's clock.
type systemClock struct{}

// Now implements Clock.
func (systemClock) Now() time.Time { return time.Now() }

// Timer implements Clock.
func (systemClock) Timer(at time.Time) (<-chan time.Time, func()) {
	t := time.NewTimer(time.Until(at))
	return t.C, func() { t.Stop() }
}

// Config is the configuration of a Dispatcher.
type Config struct {
	// NodeID is this manager's ID. Its session with itself is no evidence that its network works.
	NodeID   string
	Store    *state.Store
	Proposer Proposer
	// Leader returns the control address of the leader, "" if there is none. Nodes get it while this manager does not
	// lead.
	Leader func() string
	// Term returns the term in Raft for which Run is called. nil: unknown.
	Term func() uint64
	// Alive reports whether a node has lately answered this manager outside of a session. It must not block. nil:
	// unknown.
	Alive func(nodeID string) bool
	// Acknowledges reports whether a node's machine acknowledges what is sent over its connection from addr, even if
	// the node itself is silent (rpc.Server.Acknowledges). nil: unknown.
	Acknowledges func(nodeID, addr string, within time.Duration) bool
	// Retransmitted counts the segments that were sent again over such a connection. nil: unknown.
	Retransmitted func(nodeID, addr string) uint32
	// AddrLost reports whether this machine has lost the address at which nodes call it. nil means never.
	AddrLost func() bool
	// SecretDriver returns the values of secrets that have a driver. nil: there are none.
	SecretDriver SecretDriver
	// Clock is for the nodes' deadlines; nil means the machine's.
	Clock           Clock
	Period, Timeout time.Duration // zero: the defaults
	Logger          *slog.Logger
	Registry        prometheus.Registerer
}

// Dispatcher serves the sessions of all nodes while this manager leads. Its handlers stay registered; each Run is one
// term of leadership. Between terms the handlers answer with the leader's address.
type Dispatcher struct {
	cfg          Config
	log          *slog.Logger
	logLimiter   *rpc.LogLimiter
	metrics      *metrics
	usageChanged chan struct{} // capacity 1

	mu   sync.Mutex
	term *term // nil while this manager does not lead
}

// New returns a Dispatcher.
func New(cfg Config) (*Dispatcher, error) {
	if cfg.Store == nil || cfg.Proposer == nil || cfg.Leader == nil {
		return nil, errors.New("dispatch: a Dispatcher needs Store, Proposer and Leader")
	}
	cfg.Clock = cmp.Or[Clock](cfg.Clock, systemClock{})
	cfg.Period = cmp.Or(cfg.Period, DefaultPeriod)
	cfg.Timeout = cmp.Or(cfg.Timeout, DefaultTimeout)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	log := cfg.Logger.With("component", "dispatch")
	d := &Dispatcher{cfg: cfg, log: log, logLimiter: rpc.NewLogLimiter(log), usageChanged: make(chan struct{}, 1)}
	var err error
	d.metrics, err = newMetrics(cfg.Registry, d.sessionCount)
	return d, err
}

// Run serves one term, until ctx ends or an error makes leadership pointless. When it returns, all sessions have ended.
func (d *Dispatcher) Run(ctx context.Context) error {
	t := newTerm(d)
	g, ctx := errgroup.WithContext(ctx)
	t.ctx = ctx
	if d.cfg.Term != nil {
		t.number = d.cfg.Term()
	}
	d.mu.Lock()
	if d.term != nil {
		d.mu.Unlock()
		return errors.New("dispatch: Run is running already")
	}
	d.term = t
	d.mu.Unlock()
	g.Go(func() error { return t.observe(ctx) })
	g.Go(func() error { return t.watchDeadlines(ctx) })
	g.Go(func() error { return t.collect(ctx) })
	g.Go(func() error { return t.rotate(ctx) })
	g.Go(func() error {
		<-ctx.Done()
		d.mu.Lock()
		d.term = nil
		d.mu.Unlock()
		t.close()
		return nil
	})
	err := g.Wait()
	t.handlers.Wait()
	if err != nil {
		return fmt.Errorf("dispatch: %w", err)
	}
	return nil
}

// refuse counts and logs that a node requested or claimed something that it may not have.
func (d *Dispatcher) refuse(node, what, text string, args ...any) {
	d.metrics.refused.WithLabelValues(what).Inc()
	d.logLimiter.Warn(node, text, args...)
}

// current returns the current term, or the error that sends a node to the leader.
func (d *Dispatcher) current() (*term, error) {
	d.mu.Lock()
	t := d.term
	d.mu.Unlock()
	if t == nil {
		return nil, rpc.NotLeader(d.cfg.Leader())
	}
	return t, nil
}

func (d *Dispatcher) sessionCount() int {
	t, err := d.current()
	if err != nil {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.sessions)
}

// HasSession reports whether a node has a session with this manager.
func (d *Dispatcher) HasSession(nodeID string) bool {
	t, err := d.current()
	return err == nil && t.session(nodeID) != nil
}

// Register registers the Dispatcher's routes on the control port.
func (d *Dispatcher) Register(s *rpc.Server) {
	s.HandleStream(rpc.PathSession, http.HandlerFunc(d.ServeSession))
	s.Handle(rpc.PathContent, http.HandlerFunc(d.ServeContent))
	s.Handle(rpc.PathVolumeSet, http.HandlerFunc(d.serveVolumeSet))
	s.HandleStream(rpc.PathReverse+"{id}", http.HandlerFunc(d.ServeReverse))
}
