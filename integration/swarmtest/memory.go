package swarmtest

import (
	"context"
	"maps"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/sched/sleep"
)

const (
	// A container takes its memory evenly during growthTime, and computes until busyTime after its start.
	growthTime = 2 * time.Second
	busyTime   = 3 * time.Second
	loadPeriod = 500 * time.Millisecond
)

// loadMeter stands in for stats.LoadMeter, and fails the test where a kernel would kill a process.
type loadMeter struct {
	agent   *agent
	load    atomic.Pointer[sleep.Load]
	changed chan struct{}
}

func newLoadMeter(a *agent) *loadMeter { return &loadMeter{agent: a, changed: make(chan struct{}, 1)} }

// Load implements dispatch.LoadSource.
func (m *loadMeter) Load() *sleep.Load {
	if load := m.load.Load(); load != nil {
		return load
	}
	return m.measure()
}

// Changed implements dispatch.LoadSource.
func (m *loadMeter) Changed() <-chan struct{} { return m.changed }

func (m *loadMeter) run(ctx context.Context) error {
	n := m.agent.node
	if n.swarm.memory == 0 {
		return nil
	}

	for range ctxtime.Ticks(ctx, loadPeriod) {
		load, last := m.measure(), m.load.Load()
		if last != nil && last.Available == load.Available && maps.Equal(last.Tasks, load.Tasks) {
			continue
		}

		if load.Available < 0 {
			n.swarm.Errorf("%s lacks %d MiB", n, -load.Available>>20)
		}
		m.load.Store(load)
		wakeup.Send(m.changed)
	}
	return nil
}

func (m *loadMeter) measure() *sleep.Load {
	n, services := m.agent.node, m.agent.assignments.Get().Services
	load := &sleep.Load{Total: n.swarm.memory, Available: n.swarm.memory, Tasks: map[string]sleep.TaskLoad{}}

	n.engine.mu.Lock()
	defer n.engine.mu.Unlock()
	for _, c := range n.engine.started {
		if !c.Running() {
			continue
		}

		mib, _ := strconv.ParseInt(argument(c.Task, "memory"), 10, 64) // 0 without the argument
		age := time.Since(c.Started)
		used := mib << 20 * int64(min(age, growthTime)) / int64(growthTime)
		load.Available -= used
		if s := services[c.Task.Task.ServiceID].Sleep; s != nil && s.After > 0 {
			load.Tasks[c.Task.Task.ID] = sleep.TaskLoad{Memory: used, Peak: used, Quiet: age > busyTime}
		}
	}
	return load
}
