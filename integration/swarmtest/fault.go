package swarmtest

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Fault is the condition of a node's network, engine or disk. Each call replaces the one before. The fields of Node
// say what the conditions mean for each part.
type Fault struct {
	note func(what string) // called after each change

	mu      sync.Mutex
	now     condition
	changed chan struct{} // closed and replaced with now
}

type condition struct {
	delay        time.Duration
	stalled, cut bool
}

func newFault(note func(what string)) *Fault { return &Fault{note: note, changed: make(chan struct{})} }

// Slow delays each operation.
func (f *Fault) Slow(delay time.Duration) {
	f.set(condition{delay: delay}, "is slow by "+delay.String())
}

// Stall makes operations wait until the condition changes.
func (f *Fault) Stall() { f.set(condition{stalled: true}, "stalls") }

// Cut makes the part unreachable.
func (f *Fault) Cut() { f.set(condition{cut: true}, "is cut") }

// Heal ends the fault.
func (f *Fault) Heal() { f.set(condition{}, "is healed") }

func (f *Fault) set(c condition, what string) {
	f.mu.Lock()
	was := f.now
	f.now = c
	close(f.changed)
	f.changed = make(chan struct{})
	f.mu.Unlock()
	if was != c {
		f.note(what)
	}
}

func (f *Fault) get() (condition, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.now, f.changed
}

var errCut = errors.New("the device does not answer")

// pass takes as long as one operation, and returns errCut if that fails.
func (f *Fault) pass(ctx context.Context) error {
	for ctx.Err() == nil {
		c, changed := f.get()
		var done <-chan time.Time
		switch {
		case c.cut:
			return errCut
		case c.delay > 0:
			done = time.After(c.delay)
		case !c.stalled:
			return nil
		}
		select {
		case <-done:
			return nil
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
