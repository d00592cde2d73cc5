package raft

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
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
		managers  int
		state     int64
		entries   int
		every     time.Duration
		snapshots int
		wait      time.Duration
	}{
		{"idle", 1, small, 0, never, 0, 0},
		{"one change", 1, small, 1, never, 1, maxWait},
		{"a burst", 1, small, 100, never, 1, quietTime},
		{"a burst that is small beside the state", 1, medium, 10, never, 1, maxWait},
		{"a change each minute", 1, small, 1, time.Minute, 10, maxWait},
		{"never quiet", 1, small, 10, checkEvery, 11, maxWait},
		{"never quiet, with a huge state", 1, huge, 10, checkEvery, 2, 20 * time.Minute},
		{"three managers, and a small state", 3, small, 1, time.Minute, 10, maxWait},
		{"three managers, and a burst", 3, small, 100, never, 1, maxWait},
		{"three managers, and rare changes", 3, medium, 1, 5 * time.Minute, 0, 0},
		{"three managers, and a change each minute", 3, medium, 1, time.Minute, 1, 51 * time.Minute},
		{"three managers, never quiet", 3, medium, 1, checkEvery, 11, maxWait},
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
					if w.isAtRisk(c.managers) {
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
