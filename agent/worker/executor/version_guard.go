package executor

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/worker/seed"
)

// versionGuard coordinates the work on the versions of volumes that start with files (package seed). It locks volumes,
// reserves versions for tasks, and limits how often a version in use is compared with its seed.
type versionGuard struct {
	mu sync.Mutex
	// locks has a channel for each volume that is locked. It is closed at the unlock.
	locks map[seed.Key]chan struct{}
	// claims maps each version to the last task that reserved it. That task's container may not exist yet.
	claims map[string]string
	// nextLook is when a version that is in use may be examined again.
	nextLook map[string]time.Time
}

func newVersionGuard() *versionGuard {
	return &versionGuard{
		locks: map[seed.Key]chan struct{}{}, claims: map[string]string{}, nextLook: map[string]time.Time{},
	}
}

// tryLock locks all of the volumes, or else returns a channel that is closed when it is worth trying again.
func (g *versionGuard) tryLock(keys ...seed.Key) (busy <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, key := range keys {
		if held := g.locks[key]; held != nil {
			return held
		}
	}
	for _, key := range keys {
		g.locks[key] = make(chan struct{})
	}
	return nil
}

func (g *versionGuard) lock(ctx context.Context, keys ...seed.Key) error {
	for busy := g.tryLock(keys...); busy != nil; busy = g.tryLock(keys...) {
		select {
		case <-busy:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (g *versionGuard) unlock(keys ...seed.Key) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, key := range keys {
		if held := g.locks[key]; held != nil {
			close(held)
			delete(g.locks, key)
		}
	}
}

func (g *versionGuard) claim(volume, taskID string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.claims[volume] = taskID
}

func (g *versionGuard) isClaimed(volume string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.claims[volume] != ""
}

func (g *versionGuard) release(taskID string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.claims, func(_, id string) bool { return id == taskID })
}

// lookPause limits the cost of comparing a version: the next periodic comparison waits this many times as long as the
// last one took.
const lookPause = 50

func (g *versionGuard) noteLook(volume string, began time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.nextLook, func(_ string, at time.Time) bool { return at.Before(began) })
	g.nextLook[volume] = time.Now().Add(lookPause * time.Since(began))
}

func (g *versionGuard) isLookDue(volume string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !time.Now().Before(g.nextLook[volume])
}
