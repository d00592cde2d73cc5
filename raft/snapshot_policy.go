package raft

import (
	"context"
	"io"
	"sync"

	"github.com/meshswarm/meshswarm/internal/wakeup"
)

// minReplay is how many bytes of log are too few for a snapshot: about a second of replay.
const minReplay = 16 << 20

// snapshotPolicy tracks how much log a restart would have to replay. A snapshot is due when that is as large as the
// last snapshot: so snapshots write at most twice as much as the log, and a restart replays at most as much as it
// loads.
type snapshotPolicy struct {
	due chan struct{}
	min int64

	mu       sync.Mutex
	log      int64 // bytes of entries applied since the last snapshot
	snapshot int64 // size of the last one
}

func newSnapshotPolicy() *snapshotPolicy {
	return &snapshotPolicy{due: make(chan struct{}, 1), min: minReplay}
}

// applied counts an entry.
func (w *snapshotPolicy) applied(bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.log += int64(bytes); w.log < max(w.min, w.snapshot) {
		return
	}
	wakeup.Send(w.due)
}

// taken restarts the count, because a snapshot of everything applied has been taken.
func (w *snapshotPolicy) taken() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.log = 0
	select {
	case <-w.due:
	default:
	}
}

// holds sets the size of the last snapshot.
func (w *snapshotPolicy) holds(bytes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.snapshot = bytes
}

// counter counts the bytes written.
type counter struct {
	io.Writer
	n int64
}

// Write implements io.Writer.
func (c *counter) Write(p []byte) (int, error) {
	n, err := c.Writer.Write(p)
	c.n += int64(n)
	return n, err
}

// snapshotWhenDue takes snapshots when the size of the log requires it. hashicorp/raft itself only counts entries,
// every two minutes.
func (r *Raft) snapshotWhenDue(ctx context.Context, w *snapshotPolicy) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.due:
			if err := r.Snapshot(ctx); err != nil && ctx.Err() == nil {
				r.log.Warn("take a snapshot because of the log's size", "err", err)
			}
		}
	}
}
