package raft

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/bubbletest"
)

// A snapshot is due as soon as the log since the last one is as large as that snapshot, and not before.
func TestWeight(t *testing.T) {
	w := newSnapshotPolicy()
	w.min = 10
	due := func() bool { return len(w.due) == 1 }
	w.applied(9)
	if due() {
		t.Error("due too early")
	}
	w.applied(1)
	if !due() {
		t.Error("not due")
	}
	w.taken()
	w.holds(30)
	for range 29 {
		w.applied(1)
	}
	if due() {
		t.Error("due before the log is as large as the snapshot")
	}
	w.applied(1)
	if !due() {
		t.Error("not due when it is")
	}
}

// TestSnapshotsInAnHour counts the snapshots for a pattern of changes, and finds the longest wait of a change.
func TestSnapshotsInAnHour(t *testing.T) {
	const never, small, medium, huge = time.Hour, 50 << 10, 2 << 20, 75 << 20
	for _, c := range []struct {
		name      string
		state     int64
		entries   int
		every     time.Duration
		snapshots int
		wait      time.Duration
	}{
		{"idle", small, 0, never, 0, 0},
		{"one change", small, 1, never, 1, maxWait},
		{"a burst", small, 100, never, 1, quietTime},
		{"a burst that is small beside the state", medium, 10, never, 1, maxWait},
		{"a change each minute", small, 1, time.Minute, 10, maxWait},
		{"never quiet", small, 10, checkEvery, 11, maxWait},
		{"never quiet, with a huge state", huge, 10, checkEvery, 2, 20 * time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				w := newSnapshotPolicy()
				w.holds(c.state)
				var snapshots int
				var wait time.Duration
				for at := time.Duration(0); at < time.Hour; at += checkEvery {
					if at%c.every == 0 {
						for range c.entries {
							w.applied(1000)
						}
					}
					if w.isAtRisk() {
						snapshots++
						wait = max(wait, time.Since(w.oldest))
						w.taken()
					}
					<-time.After(checkEvery)
				}
				if snapshots != c.snapshots || wait != c.wait {
					t.Errorf("%d snapshots and a wait of %v, want %d and %v", snapshots, wait, c.snapshots, c.wait)
				}
			})
		})
	}
}

func TestSnapshotNeedsRoom(t *testing.T) {
	w := newSnapshotPolicy()
	if !w.fits(t.TempDir()) {
		t.Error("a small snapshot does not fit")
	}
	w.holds(1 << 60)
	if w.fits(t.TempDir()) {
		t.Error("a snapshot that is larger than the disk fits")
	}
}
