package control

import (
	"context"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// This file stores deploys that exceed a log entry (state.Part), and limits the room that they take.

const (
	// abandonedAfter is the age at which a part that no deploy lists is deleted. Until then, a request that is repeated
	// after a timeout or an election need not write it again. collectEvery is how often the leader looks for them.
	abandonedAfter = 10 * time.Minute
	collectEvery   = time.Minute
	// maxCollected is how many parts one batch deletes.
	maxCollected = 5000
	// historyBytes limits the entries of a stack's history, as far as they can be deleted. Every manager has them in
	// memory, and every deploy command reads them.
	historyBytes = 32 << 20
)

// propose commits a batch, after the parts of its large objects. If it fails, only such parts may have been stored.
func propose(ctx context.Context, c Cluster, whole state.Batch) error {
	batches, err := whole.Split(c.Store().View())
	if err != nil {
		return err
	}
	for _, b := range batches {
		if _, err := c.Propose(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// collectParts deletes the parts whose deploy has never been stored.
func collectParts(ctx context.Context, c Cluster, now time.Time) error {
	var ops []state.Op
	for _, p := range c.Store().View().UnusedParts() {
		if now.Sub(p.CreatedAt).Abs() >= abandonedAfter && len(ops) < maxCollected {
			ops = append(ops, deleteOp(p))
		}
	}
	if len(ops) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	return propose(ctx, c, state.Batch{Ops: ops, Time: now})
}

// makeRoom returns the ops that delete the oldest dispensable entries of a history until it has room for next.
func makeRoom(history []*state.Deploy, next *state.Deploy) (ops []state.Op) {
	size := jsonSize(next)
	for _, d := range history {
		size += jsonSize(d)
	}
	history = slices.Clone(history)
	for len(history) > 0 && (len(history) >= state.MaxDeploys || size > historyBytes) {
		oldest := dispensable(history)
		if oldest == nil {
			break
		}
		ops = append(ops, deleteOp(oldest))
		size -= jsonSize(oldest)
		history = slices.DeleteFunc(history, func(d *state.Deploy) bool { return d == oldest })
	}
	return ops
}
