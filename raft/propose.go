package raft

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/state"
)

// Errors of this package. Propose returns those of state.Store.Apply unchanged. If only the leader accepts a call,
// other managers return state.ErrNotLeader: call the manager that Leader returns.
var (
	// ErrNoLeader comes together with state.ErrNotLeader when no leader is known.
	ErrNoLeader = errors.New("the swarm has no leader: a majority of the managers must be up and reach each other")
	// ErrLeadershipLost: the leadership ended during the call; the change may or may not have been made.
	ErrLeadershipLost = errors.New("leadership lost meanwhile: the change may or may not have been made")
	// ErrBusy: the leader accepted no new entries for too long; nothing was changed.
	ErrBusy = errors.New("raft is too busy: try again")
	// ErrStopped: Run has not been called, has ended, or is ending.
	ErrStopped = errors.New("raft is not running")
)

// enqueueTimeout limits how long a request waits in hashicorp/raft's queue.
const enqueueTimeout = 10 * time.Second

// Propose replicates a batch and applies it. When it returns nil, a majority has the batch on disk and this manager's
// store has applied it, at the returned index. Concurrent calls share log writes.
//
// It fails with Apply's errors (the batch was replicated, and every manager refused it), state.ErrTooLarge,
// state.ErrNotLeader, ErrBusy (nothing was changed), ErrLeadershipLost, ErrStopped or ctx's cause (the change may still
// be made). When the leadership ends during the call, it waits a little for the next leader, whose log shows whether
// the batch was committed.
func (r *Raft) Propose(ctx context.Context, b state.Batch) (index uint64, err error) {
	defer func(began time.Time) { r.metrics.proposed(began, err) }(time.Now())
	data, err := b.Encode(r.cfg.Store.View().Level())
	if err != nil {
		return 0, fmt.Errorf("propose: %w", err)
	}
	if err := r.mustLead(); err != nil {
		return 0, fmt.Errorf("propose: %w", err)
	}
	if err := context.Cause(ctx); err != nil { // nobody waits for the change any more
		return 0, fmt.Errorf("propose: %w", err)
	}
	var at uint64
	err = r.await(ctx, func() error {
		mark := newMark()
		f := r.node.ApplyLog(hraft.Log{Data: data, Extensions: mark}, enqueueTimeout)
		err := f.Error()
		at = f.Index()
		if errors.Is(err, hraft.ErrLeadershipLost) {
			return r.awaitResult(ctx, at, mark)
		}
		if err != nil {
			return err
		}
		if err, ok := f.Response().(error); ok {
			return err
		}
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("propose: %w", err)
	}
	return at, nil
}

// Verify returns nil when a majority has confirmed, after the call began, that this manager is the leader, and its
// store has everything that was committed before the call: reading the store is then a linearizable read.
func (r *Raft) Verify(ctx context.Context) error {
	if err := r.mustLead(); err != nil {
		return fmt.Errorf("verify leadership: %w", err)
	}
	lead, term := r.leadership(), r.node.CurrentTerm()
	if lead.barrier(term) != 0 {
		committed := r.node.CommitIndex()
		if err := r.confirm(ctx, lead, term); err != nil {
			return fmt.Errorf("verify leadership: %w", err)
		}
		if max(lead.barrier(term), r.cfg.Store.Index()) >= committed {
			return nil
		}
	}
	// Without a barrier in this term a new leader does not know what is committed.
	return r.barrier(ctx, lead)
}

// barrier returns nil when this manager has applied everything that was committed, as the leader.
func (r *Raft) barrier(ctx context.Context, lead *leadership) error {
	var index uint64
	term := r.node.CurrentTerm()
	err := r.await(ctx, func() error {
		f := r.node.Barrier(enqueueTimeout)
		if err := f.Error(); err != nil {
			return err
		}
		if f, ok := f.(hraft.IndexFuture); ok {
			index = f.Index()
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("wait for the log to be applied: %w", err)
	}
	lead.passed(term, index)
	return nil
}

// Snapshot writes a snapshot now and truncates the log. Run also does so by itself, after Config.SnapshotThreshold
// entries.
func (r *Raft) Snapshot(ctx context.Context) error {
	err := r.await(ctx, func() error {
		err := r.node.Snapshot().Error()
		if errors.Is(err, hraft.ErrNothingNewToSnapshot) {
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("take snapshot: %w", err)
	}
	return nil
}

// await runs a blocking call into hashicorp/raft, which does not support contexts. When ctx ends first, the call
// continues in the background, so op may only write to variables that the caller does not read after an error.
func (r *Raft) await(ctx context.Context, op func() error) error {
	if !r.calls.start() {
		return ErrStopped
	}
	done := make(chan error, 1)
	go func() {
		defer r.calls.done()
		done <- op()
	}()
	select {
	case err := <-done:
		return r.translate(err)
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-r.stopped:
		return ErrStopped
	}
}

// mustLead rejects calls that only the leader can serve, without a request to hashicorp/raft.
func (r *Raft) mustLead() error {
	switch {
	case !r.isReady(), r.hasEnded():
		return ErrStopped
	case r.node.State() == hraft.Leader:
		return nil
	case r.node.State() == hraft.Shutdown:
		return ErrStopped
	default:
		return r.notLeader()
	}
}

func (r *Raft) notLeader() error {
	if id, _ := r.Leader(); id == "" {
		return fmt.Errorf("%w: %w", state.ErrNotLeader, ErrNoLeader)
	}
	return state.ErrNotLeader
}

func (r *Raft) translate(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, hraft.ErrNotLeader), errors.Is(err, hraft.ErrLeadershipTransferInProgress),
		errors.Is(err, errReplaced):
		return r.notLeader()
	case errors.Is(err, hraft.ErrLeadershipLost):
		return ErrLeadershipLost
	case errors.Is(err, hraft.ErrRaftShutdown):
		return ErrStopped
	case errors.Is(err, hraft.ErrEnqueueTimeout):
		return ErrBusy
	}
	return err
}

// resultOf names an error for the metrics.
func resultOf(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, state.ErrNotLeader):
		return "not_leader"
	case errors.Is(err, ErrLeadershipLost):
		return "leadership_lost"
	case errors.Is(err, state.ErrTooLarge):
		return "too_large"
	case errors.Is(err, state.ErrSequence):
		return "sequence"
	case errors.Is(err, state.ErrTaken), errors.Is(err, state.ErrNameConflict), errors.Is(err, state.ErrExists),
		errors.Is(err, state.ErrNotFound), errors.Is(err, state.ErrInvalid):
		return "refused"
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return "given_up"
	}
	return "failed"
}

// inflight counts the calls in progress, so that Run can wait for them before it returns.
type inflight struct {
	mu     sync.Mutex
	isOpen bool
	n      int
	idle   chan struct{} // set by drain; closed when n is 0
}

func (c *inflight) open() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isOpen = true
}

// start reports whether a call may proceed. If so, the call must end with done.
func (c *inflight) start() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isOpen {
		c.n++
	}
	return c.isOpen
}

func (c *inflight) done() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n--
	if c.n == 0 && c.idle != nil {
		close(c.idle)
	}
}

// drain refuses all further calls. The returned channel is closed when the last call has ended. Use it only once.
func (c *inflight) drain() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isOpen = false
	c.idle = make(chan struct{})
	if c.n == 0 {
		close(c.idle)
	}
	return c.idle
}
