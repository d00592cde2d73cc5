// Package lag measures the time that a process loses because it gets no processor, and has timeouts that leave it out.
//
// A Meter sleeps until random moments, and notes whether it wakes up on time. The share of late wake-ups estimates the
// share of time in which the process could not have run. That needs no privileges, and covers a control group's quota,
// a hypervisor's steal time, and a frozen machine. While the run queue is long, it also tries how quickly it gets a
// little work done (run_queue.go). Unlike the kernel's pressure figures, both ignore other processes that are merely
// busy, or throttled by limits of their own.
//
// Never use these timeouts where another machine relies on the deadline, as with a lease.
package lag

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	// tolerance is how late a wake-up may be. A busy machine that keeps up needs a few milliseconds.
	tolerance = 20 * time.Millisecond
	// The mean pause between samples is idlePause, and alertPause for alertTime after a late one.
	idlePause  = time.Second
	alertPause = 200 * time.Millisecond
	alertTime  = 5 * time.Second
	// history is how long lost time is remembered.
	history = 30 * time.Minute
	// Work is delayed if delayedShare of the time was lost, while it ran or in the backlogTime before.
	delayedShare = 1.0 / 3
	backlogTime  = 10 * time.Second
)

// Process is the meter of this process. The agent runs it.
var Process = new(Meter)

// A Meter records lost time. Unless it runs, no time is lost, and its timeouts are ordinary ones. The zero value is
// ready, and safe for concurrent use.
type Meter struct {
	mu      sync.Mutex
	lost    []span // oldest first, without overlaps
	asleep  span   // the pause in progress, if any
	crowded bool   // the last trial has failed, so all time is lost until the next
}

type span struct{ from, to time.Time }

func (s span) overlap(o span) time.Duration {
	return max(0, min(s.to.Sub(s.from), s.to.Sub(o.from), o.to.Sub(s.from), o.to.Sub(o.from)))
}

// Run measures until ctx ends.
func (m *Meter) Run(ctx context.Context) { m.run(ctx, ctxtime.Sleep, isCrowded) }

func (m *Meter) run(ctx context.Context, sleep func(context.Context, time.Duration) error, isCrowded func() bool) {
	due, tried := m.sample(), time.Now()
	for sleep(ctx, time.Until(due)) == nil {
		due = m.sample()
		if time.Since(tried) >= trialEvery {
			m.setCrowded(isCrowded())
			tried = time.Now()
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asleep = span{}
}

func (m *Meter) setCrowded(crowded bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.crowded = crowded
}

// sample ends a pause and returns the end of the next. A late wake-up stands for the whole pause before it.
func (m *Meter) sample() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.notePauseLocked()
	mean := idlePause
	if n := len(m.lost); n > 0 && time.Since(m.lost[n-1].to) < alertTime {
		mean = alertPause
	}
	pause := mean/2 + rand.N(mean) // a fixed pause would fall in step with a quota's period
	now := time.Now()
	m.asleep = span{now, now.Add(pause)}
	return m.asleep.to
}

func (m *Meter) notePauseLocked() {
	if m.asleep.to.IsZero() {
		return
	}
	if m.crowded || time.Since(m.asleep.to) > tolerance {
		m.loseLocked(m.asleep.from)
	}
}

// Lose records the time since from as lost. Tests use it in place of Run.
func (m *Meter) Lose(from time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.loseLocked(from)
}

func (m *Meter) loseLocked(from time.Time) {
	now := time.Now()
	if n := len(m.lost); n > 0 && !from.After(m.lost[n-1].to) {
		m.lost[n-1].to = now
		return
	}
	m.lost = append(m.lost, span{from, now})
	for now.Sub(m.lost[0].to) > history {
		m.lost = m.lost[1:]
	}
}

func (m *Meter) lostIn(period span) (sum time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.notePauseLocked() // after a freeze, the caller may wake up before Run does
	for _, s := range slices.Backward(m.lost) {
		if s.to.Before(period.from) {
			break
		}
		sum += s.overlap(period)
	}
	return sum
}

// Share returns the part of a period that was lost, from 0 to 1.
func (m *Meter) Share(from, to time.Time) float64 {
	if !to.After(from) {
		return 0
	}
	return float64(m.lostIn(span{from, to})) / float64(to.Sub(from))
}

// Delayed reports whether lost time may explain why work in a period was slow. Its duration then says nothing about the
// task or the disk that it has waited for.
func (m *Meter) Delayed(from, to time.Time) bool {
	return max(m.Share(from, to), m.Share(from.Add(-backlogTime), from)) >= delayedShare
}

// Starved reports whether the process has lost most of the last minute, and has not recovered since.
func (m *Meter) Starved() bool {
	now := time.Now()
	return m.Share(now.Add(-time.Minute), now) > 0.5 && m.Share(now.Add(-15*time.Second), now) > 0.25
}
