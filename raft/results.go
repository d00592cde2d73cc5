package raft

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	// resultTimeout is how long Propose waits after the loss of the leadership to find out whether its batch was
	// committed.
	resultTimeout = 5 * time.Second
	resultPoll    = 10 * time.Millisecond
	// keptRefusals is how many refused entries are remembered.
	keptRefusals = 1024
)

// refusals holds the errors with which the store refused the latest batches, by index.
type refusals struct {
	mu    sync.Mutex
	errs  map[uint64]error
	order []uint64
}

func (r *refusals) put(index uint64, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.errs == nil {
		r.errs = map[uint64]error{}
	}
	r.errs[index] = err
	r.order = append(r.order, index)
	if len(r.order) > keptRefusals {
		delete(r.errs, r.order[0])
		r.order = r.order[1:]
	}
}

func (r *refusals) get(index uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.errs[index]
}

// newMark returns a random mark that identifies an entry, even among entries with the same content.
func newMark() []byte {
	mark := make([]byte, 16)
	_, _ = rand.Read(mark) // never fails (crypto/rand)
	return mark
}

// awaitResult finds out whether the batch that was in the log at index when the leadership ended was committed. The
// next leader either keeps that entry, and commits it, or replaces it, and then it will never be committed. As soon as
// this manager has applied that index, its log shows which. nil and Apply's errors mean that the batch was committed,
// errReplaced that it was not, and ErrLeadershipLost that this is not known yet.
func (r *Raft) awaitResult(ctx context.Context, index uint64, mark []byte) error {
	ctx, cancel := context.WithTimeout(ctx, r.extend(resultTimeout))
	defer cancel()
	if index == 0 {
		return ErrLeadershipLost
	}
	for r.node.AppliedIndex() < index {
		if r.node.State() == hraft.Shutdown {
			return ErrLeadershipLost
		}
		_ = ctxtime.Sleep(ctx, resultPoll)
		if ctx.Err() != nil {
			return ErrLeadershipLost
		}
	}
	var l hraft.Log
	if err := r.logs.GetLog(index, &l); err != nil {
		return ErrLeadershipLost // a snapshot has replaced it
	}
	if !bytes.Equal(l.Extensions, mark) {
		return errReplaced
	}
	if err := r.cfg.Store.WaitIndex(ctx, index); err != nil {
		return ErrLeadershipLost
	}
	return r.fsm.refused.get(index)
}

// errReplaced: the next leader did not have the batch, so nothing was changed.
var errReplaced = errors.New("the change was not made")
