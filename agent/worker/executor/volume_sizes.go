package executor

import (
	"context"
	"sync"
	"time"
)

const (
	// The engine visits every file to find the sizes of its volumes. So the next walk waits sizeRestFactor times as
	// long as the last one took, and at least minSizeRest. A walk may take sizeTimeout.
	sizeRestFactor = 100
	minSizeRest    = 30 * time.Second
	sizeTimeout    = 10 * time.Minute
	// sizePatience is how long a request waits for a walk. After that it gets the sizes from the previous walk.
	sizePatience = 2 * time.Second
)

// measuredSizes are the sizes of the engine's volumes in bytes, by the engine's names. They are immutable.
type measuredSizes struct {
	bytes map[string]uint64
	at    time.Time
}

// sizeCache has the latest sizes of volumes. It measures only while users ask. The zero value is ready.
type sizeCache struct {
	mu      sync.Mutex
	last    measuredSizes
	next    time.Time     // when another walk may begin
	walking chan struct{} // closed when the latest walk has ended
	busy    bool
}

// get returns the latest sizes. If a walk is due, it calls measure in a goroutine, which may outlive the call.
func (c *sizeCache) get(ctx context.Context, measure func(context.Context) map[string]uint64) measuredSizes {
	c.mu.Lock()
	if !c.busy && !time.Now().Before(c.next) {
		c.busy, c.walking = true, make(chan struct{})
		go c.walk(context.WithoutCancel(ctx), measure)
	}
	walking := c.walking
	c.mu.Unlock()
	select {
	case <-walking:
	case <-time.After(sizePatience):
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last
}

func (c *sizeCache) walk(ctx context.Context, measure func(context.Context) map[string]uint64) {
	ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
	defer cancel()
	began := time.Now()
	sizes := measure(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = measuredSizes{bytes: sizes, at: began}
	c.busy, c.next = false, time.Now().Add(max(sizeRestFactor*time.Since(began), minSizeRest))
	close(c.walking)
}
