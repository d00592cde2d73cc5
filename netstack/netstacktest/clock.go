package netstacktest

import (
	"slices"
	"sort"
	"sync"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
)

// Clock is a clock for gVisor stacks that only advances in Step. The zero value is ready for use. A bubble of package
// synctest cannot replace it, because gVisor's goroutines sleep in a way that keeps a bubble's time from advancing.
// Unlike gVisor's faketime it runs one timer at a time, in a repeatable order. Safe for concurrent use.
type Clock struct {
	mu      sync.Mutex
	elapsed time.Duration
	timers  []*timer // in the order in which they run
}

type timer struct {
	clock *Clock
	at    time.Duration
	f     func()
}

// Step advances to the next timer and runs it. It reports whether there was one.
func (c *Clock) Step() bool {
	c.mu.Lock()
	if len(c.timers) == 0 {
		c.mu.Unlock()
		return false
	}
	t := c.timers[0]
	c.timers, c.elapsed = c.timers[1:], t.at
	c.mu.Unlock()
	t.f()
	return true
}

// Elapsed returns how far the clock has advanced.
func (c *Clock) Elapsed() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.elapsed
}

// Now implements tcpip.Clock.
func (c *Clock) Now() time.Time { return time.Unix(0, 0).Add(c.Elapsed()) }

// NowMonotonic implements tcpip.Clock. It is never zero, which gVisor takes for no time at all.
func (c *Clock) NowMonotonic() tcpip.MonotonicTime {
	return tcpip.MonotonicTime{}.Add(time.Hour + c.Elapsed())
}

// AfterFunc implements tcpip.Clock.
func (c *Clock) AfterFunc(d time.Duration, f func()) tcpip.Timer {
	t := &timer{clock: c, f: f}
	t.Reset(d)
	return t
}

func (t *timer) Reset(d time.Duration) {
	c := t.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	t.stopLocked()
	t.at = c.elapsed + max(d, 0)
	c.timers = slices.Insert(c.timers, sort.Search(len(c.timers), func(i int) bool { return c.timers[i].at > t.at }), t)
}

func (t *timer) Stop() bool {
	t.clock.mu.Lock()
	defer t.clock.mu.Unlock()
	return t.stopLocked()
}

func (t *timer) stopLocked() bool {
	i := slices.Index(t.clock.timers, t)
	if i >= 0 {
		t.clock.timers = slices.Delete(t.clock.timers, i, i+1)
	}
	return i >= 0
}
