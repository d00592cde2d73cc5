package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/state"
)

// sessionBackoff is the pause between two attempts to open a session.
var sessionBackoff = ctxtime.Backoff{First: 100 * time.Millisecond, Max: 2 * time.Second, Jitter: 0.5}

const (
	// openTimeout is for the connection to a manager and its first answer. It doubles, up to maxOpenTimeout, after a
	// failed attempt with every manager: when a thousand nodes arrive at once, they must not all give up again and
	// again.
	openTimeout    = 2 * time.Second
	maxOpenTimeout = 8 * time.Second
)

// Handler is the node's side of a session.
type Handler interface {
	// Assign receives the complete assignments after each change. It calls inForce as soon as this node no longer
	// routes packets by older assignments; the rest of its work may take longer. Calls do not overlap. If changes come
	// faster, Assign receives only the latest assignments. a is shared: it must not be changed.
	Assign(a state.Assignments, inForce func())
	// Logs opens the output of a task of this node. The reader ends early when ctx does.
	Logs(ctx context.Context, req LogRequest) (io.ReadCloser, error)
	// Volumes lists or changes the volumes of this node's engine.
	Volumes(ctx context.Context, req state.VolumeRequest) (state.VolumeAnswer, error)
}

// AssignmentSet holds the assignments of a node. It serves several sessions if they are resumed.
type AssignmentSet interface {
	// Share adds a message that the leader has encoded once for many nodes. It takes effect with the next Apply.
	Share(message []byte) error
	// Apply applies a delta, and returns all assignments, which are not changed afterwards. After an error only a full
	// delta helps.
	Apply(d state.Delta) (state.Assignments, error)
}

// ClientConfig is the configuration of a Client.
type ClientConfig struct {
	RPC *rpc.Client
	// Managers returns the control addresses of all known managers, the most likely leader first.
	Managers func() []string
	// Facts describes the node. It is called at the beginning of each session and after Refresh.
	Facts   func() Facts
	Handler Handler
	// NewSet returns an empty set for a session that is not resumed; nil means assign.NewSet.
	NewSet func() AssignmentSet
	// Usage, if set, has the services that are in use on the node.
	Usage UsageSource
	// Load, if set, has the node's memory.
	Load LoadSource
	// Renew, if set, is called when the node needs a new certificate.
	Renew func()
	// Trust, if set, is called with the certificates of the CAs that the node must trust from now on.
	Trust func(rootsPEM []byte)
	// Level, if set, is called with the swarm's level when a session begins, and when the level rises.
	Level func(level int)
	// Watch, if set, is called with the paths for which Facts has to report BindSources. It must not block.
	Watch func(paths []string)
	// Connected, if set, is called with the manager's address when a session begins, and with "" when it ends.
	Connected       func(addr string)
	Period, Timeout time.Duration // zero: the defaults
	Logger          *slog.Logger
}

// Client keeps a node's session with the current leader.
type Client struct {
	cfg           ClientConfig
	log           *slog.Logger
	outbox        *outbox
	factsChanged  chan struct{} // the node's facts have changed
	reconnect     chan struct{} // a new session must begin
	managersMoved chan struct{} // the managers have other addresses
	target        target
	held          heldAssignments
	latest        *latestAssignments
	lowWater      *lowWaterClient
	leader        atomic.Value // string: the control address of the last session's manager
	absence       atomic.Int64 // see SetAbsence
	endingTimeout time.Duration
}

// NewClient returns a Client; Run starts it.
func NewClient(cfg ClientConfig) (*Client, error) {
	if cfg.RPC == nil || cfg.Managers == nil || cfg.Facts == nil || cfg.Handler == nil {
		return nil, errors.New("dispatch: a Client needs RPC, Managers, Facts and Handler")
	}
	if cfg.NewSet == nil {
		cfg.NewSet = func() AssignmentSet { return assign.NewSet() }
	}
	cfg.Period = cmp.Or(cfg.Period, DefaultPeriod)
	cfg.Timeout = cmp.Or(cfg.Timeout, DefaultTimeout)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Client{
		cfg:           cfg,
		log:           cfg.Logger.With("component", "session"),
		outbox:        newOutbox(),
		factsChanged:  make(chan struct{}, 1),
		reconnect:     make(chan struct{}, 1),
		managersMoved: make(chan struct{}, 1),
		latest:        newLatestAssignments(),
		lowWater:      newLowWaterClient(),
		endingTimeout: endingTimeout,
	}, nil
}

// Report sends the status of a task to the leader, now or as soon as there is a session. It never blocks. Of several
// statuses of one task the leader may get only the last one. A status that the leader has already is not sent again.
func (c *Client) Report(taskID string, st swarm.TaskStatus) { c.outbox.put(taskID, st) }

// Unreported returns the number of statuses that the leader has not acknowledged.
func (c *Client) Unreported() int { return c.outbox.size() }

// SetAbsence sets how long the leader should wait after Run has ended, before it marks this node as down.
func (c *Client) SetAbsence(d time.Duration) { c.absence.Store(int64(d)) }

// Leader returns the control address of the last session's manager.
func (c *Client) Leader() string {
	addr, _ := c.leader.Load().(string)
	return addr
}

// Refresh sends the node's facts again. Call it when they have changed.
func (c *Client) Refresh() {
	wakeup.Send(c.factsChanged)
}

// Reconnect ends the current session and begins a new one at once. Call it when the node's identity has changed, so
// that the leader sees the new certificate.
func (c *Client) Reconnect() {
	wakeup.Send(c.reconnect)
}

// Moved signals that ClientConfig.Managers returns new addresses. The client ends its attempt or session, and tries the
// first address at once.
func (c *Client) Moved() {
	wakeup.Send(c.managersMoved)
}

// Run keeps a session until ctx ends. It returns rpc.ErrRemoved if the node is no longer a member, rpc.ErrOutdated if
// its binary is too old for the swarm, and ErrClone if it is a clone of a running node. After any other error it tries
// again.
func (c *Client) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.passAssignments(ctx) })
	g.Go(func() error { return c.keepSession(ctx) })
	err := g.Wait()
	if errors.Is(err, rpc.ErrRemoved) || errors.Is(err, rpc.ErrOutdated) || errors.Is(err, ErrClone) {
		return err
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// keepSession opens a new session whenever there is none.
func (c *Client) keepSession(ctx context.Context) error {
	pauses, failed := 0, 0
	timeout := openTimeout
	for attempt := 0; ctx.Err() == nil; attempt++ {
		addr := cmp.Or(c.target.takeNext(), c.pickManager(attempt))
		welcomed, err := c.connectUnlessMoved(ctx, addr, timeout)
		failed++
		if welcomed {
			failed, timeout = 0, openTimeout
		} else if failed > len(c.cfg.Managers()) {
			failed = 0
			timeout = ctxtime.Backoff{First: openTimeout, Max: maxOpenTimeout}.Next(timeout)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, rpc.ErrRemoved), errors.Is(err, rpc.ErrOutdated):
			return fmt.Errorf("session with %s: %w", addr, err)
		case errors.Is(err, ErrClone):
			return err // another attempt could take the session while the original restarts
		case errors.Is(err, errReconnect):
			pauses = 0
			continue
		case errors.Is(err, errMoved):
			if welcomed {
				c.log.Info("session ended: another leader was elected", "addr", addr)
			}
			attempt, pauses = -1, 0
			continue
		case welcomed:
			c.log.Info("session ended", "addr", addr, "err", err)
			pauses = 0
		default:
			c.log.Debug("no session", "addr", addr, "attempt", attempt, "err", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-c.managersMoved:
			attempt, pauses = -1, 0
		case <-time.After(sessionBackoff.Pause(pauses)):
			pauses++
		}
	}
	return nil
}

var errMoved = errors.New("the managers have other addresses")

// connectUnlessMoved is connect, but returns errMoved if Moved is called meanwhile.
func (c *Client) connectUnlessMoved(
	ctx context.Context, addr string, timeout time.Duration,
) (welcomed bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		select {
		case <-c.managersMoved:
			cancel(errMoved)
			if !errors.Is(context.Cause(ctx), errMoved) { // connect has just ended, so keepSession needs the news
				c.Moved()
			}
		case <-ctx.Done():
		}
	}()
	welcomed, err = c.connect(ctx, addr, timeout)
	cancel(nil)
	<-watched
	if errors.Is(context.Cause(ctx), errMoved) {
		err = errMoved
	}
	return welcomed, err
}

// pickManager tries the managers in turn, so that a dead one costs one attempt only.
func (c *Client) pickManager(attempt int) string {
	managers := c.cfg.Managers()
	if len(managers) == 0 {
		return ""
	}
	return managers[attempt%len(managers)]
}

// connect runs one session with the manager at addr, or with the leader that this manager redirects to. welcomed
// reports whether the leader accepted the session.
func (c *Client) connect(ctx context.Context, addr string, timeout time.Duration) (welcomed bool, err error) {
	if addr == "" {
		return false, errors.New("no manager is known")
	}
	err = rpc.FollowLeader(addr, func(addr string) error {
		c.target.try(addr)
		defer c.target.try("")
		welcomed, err = c.session(ctx, addr, timeout)
		return err
	})
	return welcomed, err
}

// passAssignments passes assignments to the node.
func (c *Client) passAssignments(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-c.latest.ready:
			if a, index, ok := c.latest.take(); ok {
				c.cfg.Handler.Assign(a, func() { c.lowWater.apply(index) })
			}
		}
	}
}

// latestAssignments holds the newest assignments until passAssignments takes them.
type latestAssignments struct {
	ready chan struct{}

	mu          sync.Mutex
	assignments state.Assignments
	index       uint64 // of the store that the assignments were made from
	isSet       bool
}

func newLatestAssignments() *latestAssignments {
	return &latestAssignments{ready: make(chan struct{}, 1)}
}

func (l *latestAssignments) put(a state.Assignments, index uint64) {
	l.mu.Lock()
	l.assignments, l.index = a, index
	l.isSet = true
	l.mu.Unlock()
	wakeup.Send(l.ready)
}

func (l *latestAssignments) take() (state.Assignments, uint64, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a, index, ok := l.assignments, l.index, l.isSet
	l.assignments, l.isSet = state.Assignments{}, false
	return a, index, ok
}
