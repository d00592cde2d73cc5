package raft

import (
	"sync"
	"time"
)

const (
	// maxTimeout limits the timeouts that adapt.
	maxTimeout = 10 * time.Second
	// maxSetbacks is the number with which the default timeout reaches maxTimeout.
	maxSetbacks = 5
	// forgetAfter is how long it takes, without a new setback, until one is forgotten.
	forgetAfter = time.Minute
)

// backoff doubles the default timeout with each setback: an election that timed out, or a leader that lost its term
// although it was alive. The first one is free, because any outage can cause it.
type backoff struct {
	mu       sync.Mutex
	setbacks int // as of last
	last     time.Time
	term     uint64 // the latest one that has failed
}

// addSetback counts the failure of a term once, however often its late messages bring it up again.
func (b *backoff) addSetback(term uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if term <= b.term {
		return
	}
	b.term = term
	b.setbacks = min(b.remainingLocked()+1, maxSetbacks)
	b.last = time.Now()
}

func (b *backoff) remainingLocked() int {
	return max(0, b.setbacks-int(time.Since(b.last)/forgetAfter))
}

func (b *backoff) timeout() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	doublings := max(0, b.remainingLocked()-1)
	return min(defaultTimeout<<doublings, maxTimeout)
}

// election follows the election of the current term.
type election struct {
	term  uint64
	began time.Time // zero if it has a winner, or began before this manager started
}

// observe notes the current term and its leader, and reports whether the previous election has just timed out. An
// election that is superseded sooner had a candidate with an old log. Failed pre-votes begin no term.
func (e *election) observe(term uint64, leader string) (timedOut bool) {
	if term > e.term && e.term != 0 {
		timedOut = !e.began.IsZero() && time.Since(e.began) >= defaultTimeout
		e.began = time.Now()
	}
	e.term = max(e.term, term)
	if leader != "" {
		e.began = time.Time{}
	}
	return timedOut
}
