package device

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestTimer(t *testing.T) {
	for _, tc := range []struct {
		name string
		do   func(*timer)
		want []time.Duration // when it calls
	}{
		{"once", func(tm *timer) { tm.set(time.Second) }, []time.Duration{time.Second}},
		{"later", func(tm *timer) { tm.set(time.Second); tm.set(3 * time.Second) }, []time.Duration{3 * time.Second}},
		{"earlier", func(tm *timer) { tm.set(3 * time.Second); tm.set(time.Second) }, []time.Duration{time.Second}},
		{"moved all the time", func(tm *timer) {
			for range 50 {
				tm.set(time.Second)
				<-time.After(100 * time.Millisecond)
			}
		}, []time.Duration{5900 * time.Millisecond}},
		{"cleared", func(tm *timer) { tm.set(time.Second); tm.clear() }, nil},
		{"cleared and set", func(tm *timer) {
			tm.set(time.Second)
			tm.clear()
			tm.set(2 * time.Second)
		}, []time.Duration{2 * time.Second}},
		{"stopped", func(tm *timer) { tm.set(time.Second); tm.stop() }, nil},
		{"twice", func(tm *timer) {
			tm.set(time.Second)
			<-time.After(2 * time.Second)
			tm.set(time.Second)
		}, []time.Duration{time.Second, 3 * time.Second}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				begin := time.Now()
				calls := make(chan time.Duration, 10)
				tm := newTimer(func() { calls <- time.Since(begin) })
				tc.do(tm)
				if want := len(tc.want) > len(calls); tm.pending() != want {
					t.Errorf("pending: %v", !want)
				}
				<-time.After(time.Minute)
				if len(calls) != len(tc.want) {
					t.Fatalf("%d calls, want %d", len(calls), len(tc.want))
				}
				for _, want := range tc.want {
					if got := <-calls; got < want || got > want+time.Microsecond {
						t.Errorf("called after %s, want %s", got, want)
					}
				}
				if tm.pending() {
					t.Error("still pending")
				}
			})
		})
	}
}

// TestTimerRace: a timer that is set while it fires calls again after the last time that it is set.
func TestTimerRace(t *testing.T) {
	var calls atomic.Int64
	tm := newTimer(func() { calls.Add(1) })
	for range 200 {
		before := calls.Load()
		for range 20 {
			tm.set(time.Microsecond)
		}
		for end := time.Now().Add(time.Minute); tm.pending(); {
			if time.Now().After(end) {
				t.Fatalf("the timer does not call any more: %d calls", calls.Load())
			}
			time.Sleep(time.Microsecond)
		}
		if calls.Load() == before && tm.armed.Load() != 0 {
			t.Fatal("armed without a call")
		}
	}
	tm.stop()
}

// TestTimerStop: once stop has returned, the timer does not call, even if its time had just come.
func TestTimerStop(t *testing.T) {
	var stopped atomic.Bool
	for range 20000 {
		tm := newTimer(func() {
			if stopped.Load() {
				t.Error("called after stop")
			}
		})
		stopped.Store(false)
		tm.set(time.Microsecond)
		for tm.pending() {
			runtime.Gosched()
		}
		tm.stop()
		stopped.Store(true)
		if t.Failed() {
			return
		}
	}
}
