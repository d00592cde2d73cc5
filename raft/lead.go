package raft

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// retryDelay is the pause before a term's function runs again when no other manager could take the leadership.
const retryDelay = time.Second

// leadership is a period in which this manager is the leader, or a period in which it is not.
type leadership struct {
	leader bool
	since  time.Time
	ended  chan struct{}

	mu sync.Mutex
	// known is the index of a barrier that was applied in the term knownTerm; 0: none yet.
	known, knownTerm uint64
}

func newLeadership(leader bool) *leadership {
	return &leadership{leader: leader, since: time.Now(), ended: make(chan struct{})}
}

// barrier is the index of the last barrier of this term that is known to be applied, 0 if none is.
func (l *leadership) barrier(term uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.knownTerm != term {
		return 0
	}
	return l.known
}

func (l *leadership) passed(term, index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term > l.knownTerm || index > l.known {
		l.known, l.knownTerm = index, term
	}
}

func (r *Raft) leadership() *leadership {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lead
}

func (r *Raft) setLeadership(leader bool) {
	r.mu.Lock()
	old := r.lead
	r.lead = newLeadership(leader)
	r.mu.Unlock()
	close(old.ended)
}

// watchLeadership follows every change of leadership that hashicorp/raft reports, in order.
func (r *Raft) watchLeadership(ctx context.Context, notify <-chan bool) error {
	// After the end of Run this manager does not lead.
	defer r.setLeadership(false)
	for {
		select {
		case <-ctx.Done():
			return nil
		case leader := <-notify:
			r.setLeadership(leader)
			if !leader {
				r.log.Info("leadership ended", "node", r.cfg.NodeID)
				continue
			}
			r.log.Info("became leader", "node", r.cfg.NodeID, "term", r.node.CurrentTerm())
			r.correctAddr()
		}
	}
}

// Lead calls fn each time this manager becomes the leader, as soon as everything committed before is applied. It
// returns nil when ctx ends, and ErrStopped when Run has ended. fn's context ends when the leadership does, with
// ErrLeadershipLost as its cause; fn is called again only after it has returned. When fn returns an error during the
// leadership, another manager is asked to lead; if none can, fn is called again after a second. When fn returns nil, it
// is not called again in that term.
func (r *Raft) Lead(ctx context.Context, fn func(ctx context.Context, term uint64) error) error {
	select {
	case <-r.ready:
	case <-r.stopped:
		return ErrStopped
	case <-ctx.Done():
		return nil
	}
	for {
		lead := r.leadership()
		if lead.leader {
			r.leadTerm(ctx, lead, fn)
		}
		select {
		case <-lead.ended:
		case <-r.stopped:
			return ErrStopped
		case <-ctx.Done():
			return nil
		}
	}
}

// leadTerm returns when fn will not be called again in this leadership.
func (r *Raft) leadTerm(ctx context.Context, lead *leadership, fn func(ctx context.Context, term uint64) error) {
	ctx, cancel := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		select {
		case <-lead.ended:
			cancel(ErrLeadershipLost)
		case <-ctx.Done():
		}
	}()
	defer func() {
		cancel(context.Canceled)
		<-watched
	}()
	for ctx.Err() == nil {
		err := r.barrier(ctx, lead)
		if err == nil {
			err = fn(ctx, r.node.CurrentTerm())
			if err == nil || ctx.Err() != nil {
				return
			}
			r.giveUp(ctx, err)
		}
		_ = ctxtime.Sleep(ctx, retryDelay)
	}
}

// giveUp asks another manager to lead.
func (r *Raft) giveUp(ctx context.Context, because error) {
	r.log.Warn("giving up leadership", "node", r.cfg.NodeID, "err", because)
	if err := r.TransferLeadership(ctx); err != nil && ctx.Err() == nil {
		r.log.Warn("no other manager can take the leadership: continuing", "node", r.cfg.NodeID, "err", err)
	}
}

// TransferLeadership makes another, up-to-date manager the leader, and returns when this one no longer is.
func (r *Raft) TransferLeadership(ctx context.Context) error {
	if err := r.mustLead(); err != nil {
		return fmt.Errorf("transfer leadership: %w", err)
	}
	if r.voters() < 2 {
		return errors.New("transfer leadership: there is no other manager")
	}
	if err := r.await(ctx, func() error { return r.node.LeadershipTransfer().Error() }); err != nil {
		return fmt.Errorf("transfer leadership: %w", err)
	}
	return nil
}
