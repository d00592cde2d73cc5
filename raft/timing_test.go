package raft

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestTiming(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		r := &Raft{ready: make(chan struct{}), writes: new(writeTimes)}
		close(r.ready)
		write := func(d time.Duration) {
			end := r.writes.begin()
			<-time.After(d)
			end()
		}
		check := func(when string, want Timing) {
			t.Helper()
			if got := r.Timing(); got != want {
				t.Errorf("%s: got %+v, want %+v", when, got, want)
			}
		}
		r.terms.observe(7)
		write(5 * time.Second)
		check("after an outlier", Timing{})
		write(time.Second)
		r.terms.observe(9)
		r.terms.observe(9)
		check("after two slow writes and an election", Timing{Write: time.Second, Elections: 1})
		<-time.After(electionWindow)
		check("after an idle time", Timing{})
		r.writes.begin()
		<-time.After(stalledWrite)
		check("during a stall", Timing{Write: stalledWrite})
	})
}

// A starved manager must wait longer for votes, but a faster disk would not help it.
func TestStarvationIsNoSlowDisk(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		var writes writeTimes
		var starved, idle lag.Meter
		began := time.Now()
		for range keptWrites {
			end := writes.begin()
			<-time.After(time.Second)
			end()
		}
		writes.begin()
		<-time.After(stalledWrite)
		starved.Lose(began)
		if got := writes.ofDisk(&starved); got != 0 {
			t.Errorf("a starved manager's disk takes %v", got)
		}
		if got := writes.ofDisk(&idle); got != stalledWrite {
			t.Errorf("an idle manager's disk takes %v, want %v", got, stalledWrite)
		}
		if got := writes.typical(); got != time.Second {
			t.Errorf("elections allow %v for a write, want 1s", got)
		}
	})
}
