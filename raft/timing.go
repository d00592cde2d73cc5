package raft

import (
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/lag"
)

const (
	// Timing.Write is the median of the last keptWrites writes that ended within writeWindow.
	keptWrites  = 5
	writeWindow = 2 * time.Minute
	// stalledWrite is how long a write has to be in progress to count by itself.
	stalledWrite = 3 * time.Second
	// electionWindow is how long an election counts for Timing.Elections.
	electionWindow = 5 * time.Minute
)

// Timing describes how quickly a manager has worked lately.
type Timing struct {
	// Write is how long a synced write takes: the median of the last five within two minutes, or 0 if there were fewer
	// than two. A write that has been in progress for longer, and for at least 3 s, counts instead. It describes the
	// disk, so writes do not count while the process is short of processor time.
	Write time.Duration
	// Elections is how many new terms this manager has seen in the last five minutes, with or without a winner.
	Elections int
	// ElectionTimeout is how long this manager, as a follower, would now wait for a silent leader.
	ElectionTimeout time.Duration
}

// Timing returns this manager's own measurements. It never waits for the disk.
func (r *Raft) Timing() Timing {
	t := Timing{Elections: r.terms.count(), ElectionTimeout: r.followerTimeout()}
	if r.isReady() {
		t.Write = r.writes.ofDisk(lag.Process)
	}
	return t
}

// writeTimes measures synced writes.
type writeTimes struct {
	mu      sync.Mutex
	pending []time.Time  // when the writes in progress began, oldest first
	done    []timedWrite // oldest first
}

type timedWrite struct {
	ended time.Time
	took  time.Duration
}

// begin records the start of a write, and returns the function that records its end.
func (w *writeTimes) begin() (end func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	began := time.Now()
	w.pending = append(w.pending, began)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		i := slices.Index(w.pending, began)
		w.pending = slices.Delete(w.pending, i, i+1)
		if len(w.done) == keptWrites {
			w.done = slices.Delete(w.done, 0, 1)
		}
		w.done = append(w.done, timedWrite{ended: time.Now(), took: time.Since(began)})
	}
}

// typical returns how long the recent writes took, for whatever reason.
func (w *writeTimes) typical() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return recentMedian(w.done)
}

// ofDisk returns Timing.Write.
func (w *writeTimes) ofDisk(lost *lag.Meter) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	undelayed := slices.DeleteFunc(slices.Clone(w.done), func(write timedWrite) bool {
		return lost.Delayed(write.ended.Add(-write.took), write.ended)
	})
	took := recentMedian(undelayed)
	if len(w.pending) == 0 {
		return took
	}
	oldest := w.pending[0]
	if time.Since(oldest) < stalledWrite || lost.Delayed(oldest, time.Now()) {
		return took
	}
	return max(took, time.Since(oldest))
}

// recentMedian returns the lower median of the writes within writeWindow, or 0 if there are too few to tell an outlier.
func recentMedian(writes []timedWrite) time.Duration {
	recent := make([]time.Duration, 0, keptWrites)
	for _, write := range writes {
		if time.Since(write.ended) < writeWindow {
			recent = append(recent, write.took)
		}
	}
	if len(recent) < 2 {
		return 0
	}
	slices.Sort(recent)
	return recent[(len(recent)-1)/2]
}

// latest returns how long the last write took, or 0 if it ended more than maxTimeout ago.
func (w *writeTimes) latest() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.done) == 0 {
		return 0
	}
	last := w.done[len(w.done)-1]
	if time.Since(last.ended) > maxTimeout {
		return 0
	}
	return last.took
}

// recentTerms counts the terms that began within electionWindow.
type recentTerms struct {
	mu    sync.Mutex
	last  uint64
	began []time.Time
}

// observe notes the current term. The first one does not count, because it may have begun long ago.
func (t *recentTerms) observe(term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if term > t.last && t.last != 0 {
		t.forgetLocked()
		t.began = append(t.began, time.Now())
	}
	t.last = max(t.last, term)
}

func (t *recentTerms) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forgetLocked()
	return len(t.began)
}

func (t *recentTerms) forgetLocked() {
	t.began = slices.DeleteFunc(t.began, func(at time.Time) bool { return time.Since(at) >= electionWindow })
}
