package imagecopy

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// relayEvery is how often a waiting transfer looks at the progress of the one that it waits for.
const relayEvery = time.Second

// claims lets one goroutine at a time work on an image or a layer.
type claims struct {
	mu   sync.Mutex
	held map[string]*claim // by key
}

// claim is one goroutine's hold on some keys: image IDs or diffIDs. Other goroutines can wait for it, and follow its
// progress.
type claim struct {
	progress atomic.Pointer[string]
	done     chan struct{}
	release  func()
}

// try claims all keys. If one of them is taken, it claims none, and returns the claim that has that key.
func (c *claims) try(keys ...string) (_ *claim, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range keys {
		if other := c.held[key]; other != nil {
			return other, false
		}
	}
	own := &claim{done: make(chan struct{})}
	own.release = func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, key := range keys {
			delete(c.held, key)
		}
		close(own.done)
	}
	if c.held == nil {
		c.held = map[string]*claim{}
	}
	for _, key := range keys {
		c.held[key] = own
	}
	return own, true
}

// take claims a key, after waiting until no other claim holds it.
func (c *claims) take(ctx context.Context, key string, report func(string)) (*claim, error) {
	for {
		found, ok := c.try(key)
		if ok {
			return found, nil
		}
		if err := found.wait(ctx, report); err != nil {
			return nil, err
		}
	}
}

// reporting returns a function that calls report, and also tells those who wait for the claim.
func (c *claim) reporting(report func(string)) func(string) {
	return func(message string) {
		c.progress.Store(&message)
		report(message)
	}
}

// wait returns when the claim is released, and reports its progress meanwhile.
func (c *claim) wait(ctx context.Context, report func(string)) error {
	tick := time.NewTicker(relayEvery)
	defer tick.Stop()
	for {
		if message := c.progress.Load(); message != nil {
			report(*message)
		}
		select {
		case <-c.done:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick.C:
		}
	}
}
