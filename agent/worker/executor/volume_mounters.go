package executor

import (
	"context"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"
)

// relistAfter is the longest time for which a lost event leaves a mounterCache out of date.
const relistAfter = 5 * time.Minute

// mounterCache remembers the containers that mount volumes, until the engine reports a change. The node's periodic
// report needs them, and a list of all containers is expensive: each stopped or sleeping service leaves some.
//
// It may be a moment behind the engine, so nothing may be changed or removed on its word.
type mounterCache struct {
	mu sync.Mutex
	// isFollowed is set while the engine's events arrive. changes counts them.
	isFollowed bool
	changes    uint64
	list       []container.Summary
	listedAt   time.Time // zero if list is out of date
}

// get returns the remembered containers, or else those that load returns.
func (m *mounterCache) get(ctx context.Context, load listContainers) ([]container.Summary, error) {
	m.mu.Lock()
	list, before := m.list, m.changes
	isCurrent := m.isFollowed && time.Since(m.listedAt) < relistAfter
	m.mu.Unlock()
	if isCurrent {
		return list, nil
	}

	list, err := load(ctx)
	if err != nil {
		return nil, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if m.changes == before {
		m.list = list
		m.listedAt = time.Now()
	}
	return list, nil
}

// forget makes the next get ask the engine.
func (m *mounterCache) forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.forgetLocked()
}

func (m *mounterCache) forgetLocked() {
	m.changes++
	m.list = nil
	m.listedAt = time.Time{}
}

// follow says that each event leads to a call of forget, until end is called.
func (m *mounterCache) follow() (end func()) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.forgetLocked()
	m.isFollowed = true
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.isFollowed = false
	}
}
