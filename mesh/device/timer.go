package device

import (
	"sync"
	"sync/atomic"
	"time"
)

// A timer calls a function at a certain time. Each packet moves some timers, and hardly any of them ever fires. So
// moving one is a single store: the runtime's timer behind it is left alone, unless it would fire too late. When it
// fires, it checks whether the time has come.
type timer struct {
	call  func()
	due   atomic.Int64 // when to call, on the clock of now; 0: never
	armed atomic.Int64 // when the runtime's timer fires; 0: it is stopped

	mu      sync.Mutex // guards runtime, and changes of armed
	runtime *time.Timer

	running sync.Mutex // held during a call
}

var epoch = time.Now()

// now returns the nanoseconds since the start of the program. It is never zero.
func now() int64 { return int64(time.Since(epoch)) + 1 }

func newTimer(call func()) *timer { return &timer{call: call} }

// set makes the timer call after d, and not before.
func (t *timer) set(d time.Duration) {
	due := now() + int64(d)
	t.due.Store(due)
	if armed := t.armed.Load(); armed != 0 && armed <= due {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.arm(due)
}

// arm sets the runtime's timer. The caller holds mu.
func (t *timer) arm(at int64) {
	t.armed.Store(at)
	if t.runtime == nil {
		t.runtime = time.AfterFunc(time.Duration(at-now()), t.fire)
		return
	}
	t.runtime.Reset(time.Duration(at - now()))
}

func (t *timer) fire() {
	t.running.Lock() // before the check: otherwise the call could come after stop has returned
	defer t.running.Unlock()
	if t.expired() {
		t.call()
	}
}

// expired reports whether it is time to call, and re-arms the timer if the time is still to come. It clears armed
// before it reads due, so a concurrent set either is seen here or arms the timer itself.
func (t *timer) expired() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.armed.Store(0)
	for {
		due := t.due.Load()
		if due == 0 {
			return false
		}
		if due > now() {
			t.arm(due)
			return false
		}
		if t.due.CompareAndSwap(due, 0) {
			return true
		}
	}
}

// clear cancels the next call. One that has begun continues.
func (t *timer) clear() { t.due.Store(0) }

// stop cancels the next call and waits for one that has begun, even if that sets the timer again.
func (t *timer) stop() {
	t.clear()
	t.running.Lock()
	defer t.running.Unlock()
	t.clear()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.runtime != nil {
		t.runtime.Stop()
		t.armed.Store(0)
	}
}

// pending reports whether the timer is going to call.
func (t *timer) pending() bool { return t.due.Load() != 0 }
