package raft

import (
	"context"
	"io"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/internal/wakeup"
)

const (
	// minReplay is how many bytes of log are too few for a snapshot: about a second of replay.
	minReplay = 16 << 20

	// A burst has at least minBurst entries, and ends when there has been none for quietTime.
	minBurst  = 8
	quietTime = 15 * time.Second
	// entryCost is about what the log writes for the smallest entry.
	entryCost = 4 << 10
	// maxWait is how long an entry waits for a snapshot. The wait is longer if snapshots would otherwise write more
	// than snapshotRate bytes a second.
	maxWait      = 5 * time.Minute
	snapshotRate = 64 << 10
	checkEvery   = 5 * time.Second
	// Entries that other managers have too wait for up to maxSharedWait, until they have cost the log about as much as
	// a compressed snapshot would.
	maxSharedWait = time.Hour
	compression   = 8
)

// snapshotPolicy tracks the entries that no snapshot has yet. It has two aims.
//
// A restart replays at most as much as it loads: a snapshot is due when the log is as large as the last snapshot.
//
// Damage to an entry loses only minutes of changes, although all later entries are lost with it: see isAtRisk.
type snapshotPolicy struct {
	due chan struct{}
	min int64

	mu             sync.Mutex
	log            int64     // bytes of entries applied since the last snapshot
	entries        int64     // their number
	oldest, newest time.Time // when they were applied
	snapshot       int64     // size of the last one
}

func newSnapshotPolicy() *snapshotPolicy {
	return &snapshotPolicy{due: make(chan struct{}, 1), min: minReplay}
}

// applied counts an entry.
func (w *snapshotPolicy) applied(bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.newest = time.Now()
	if w.entries == 0 {
		w.oldest = w.newest
	}
	w.entries++
	w.log += int64(bytes)
	if w.log >= max(w.min, w.snapshot) {
		wakeup.Send(w.due)
	}
}

// isAtRisk reports whether entries have waited long enough for a snapshot. managers is how many have the log. The only
// manager takes a snapshot as soon as the log is quiet after a burst, provided that it is no larger than the burst.
func (w *snapshotPolicy) isAtRisk(managers int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.entries == 0 {
		return false
	}
	cost := w.log + w.entries*entryCost
	isBurst := w.entries >= minBurst && cost >= w.snapshot
	if managers <= 1 && isBurst && time.Since(w.newest) >= quietTime {
		return true
	}
	wait := max(maxWait, time.Duration(w.snapshot/snapshotRate)*time.Second)
	if managers > 1 && cost < w.snapshot/compression {
		wait = max(wait, maxSharedWait)
	}
	return time.Since(w.oldest) >= wait
}

// fits reports whether the file system of dir has ample room for the next snapshot. A write that fails would stop a
// manager that can still work with the log's reserve.
func (w *snapshotPolicy) fits(dir string) bool {
	var fs unix.Statfs_t
	if filesystem.Stat(dir, &fs) != nil {
		return true // the write will tell
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return int64(fs.Bavail)*int64(fs.Bsize) > 2*(w.snapshot+w.log)+minReplay
}

// taken restarts the count, because a snapshot of everything applied has been taken.
func (w *snapshotPolicy) taken() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.log, w.entries = 0, 0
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

// lastSize returns the size of the last snapshot.
func (w *snapshotPolicy) lastSize() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.snapshot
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

// snapshotWhenDue takes the snapshots that the policy asks for. hashicorp/raft itself only counts entries, every two
// minutes.
func (r *Raft) snapshotWhenDue(ctx context.Context, s *openStorage) error {
	w := s.snapshotPolicy
	check := time.NewTicker(checkEvery)
	defer check.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.due:
		case <-check.C:
			if !w.isAtRisk(len(r.node.GetConfiguration().Configuration().Servers)) || !w.fits(r.cfg.Dir) {
				continue
			}
		}
		r.limitTrailing(s)
		if err := r.Snapshot(ctx); err != nil && ctx.Err() == nil {
			r.log.Warn("take a snapshot", "err", err)
			w.applied(0) // the entries still wait for one
		}
	}
}
