package stats

import (
	"context"
	"maps"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/sched/sleep"
)

const (
	// A node with tasks that can sleep measures every loadPeriod, and any other every calmLoadPeriod. It also does when
	// a task starts or ends, but at most every loadPause.
	loadPeriod     = time.Second
	calmLoadPeriod = 10 * time.Second
	loadPause      = 50 * time.Millisecond
	// A task is quiet if it has used less than the quietShare-th part of a processor for quietTime.
	quietTime  = 3 * time.Second
	quietShare = 5
	// taskOverhead is the memory that a task needs in the kernel and in the agent.
	taskOverhead = 3 << 20
)

// A LoadMeter measures the memory that is left for stacks that sleep, and what their tasks use. The leader decides from
// that which of them wake up (sched/sleep). It is safe for concurrent use.
type LoadMeter struct {
	cfg      SamplerConfig
	headroom func() int64

	load           atomic.Pointer[sleep.Load]
	changed, poked chan struct{} // capacity 1

	// Only Run uses these:
	tasks     map[string]*watchedTask
	restUntil time.Time // when all tasks are read next
}

// watchedTask is a task that can sleep.
type watchedTask struct {
	sleep.TaskLoad
	memory reading
	// cpu is the task's processor time at cpuAt, when the present quietTime began.
	cpu   uint64
	cpuAt time.Time
}

// NewLoadMeter returns a LoadMeter. cfg.Containers returns only those that can sleep. Traffic and Describe are unused.
// headroom returns by how many bytes the agent may grow at any time, which are not available to tasks.
func NewLoadMeter(cfg SamplerConfig, headroom func() int64) *LoadMeter {
	return &LoadMeter{
		cfg: cfg, headroom: headroom, tasks: map[string]*watchedTask{},
		changed: make(chan struct{}, 1), poked: make(chan struct{}, 1),
	}
}

// Load returns the last measurement that has differed notably from the one before.
func (m *LoadMeter) Load() *sleep.Load {
	if load := m.load.Load(); load != nil {
		return load
	}
	return m.machine()
}

// Changed returns a channel that gets a value after Load has changed. It is for one receiver.
func (m *LoadMeter) Changed() <-chan struct{} { return m.changed }

// TaskChanged makes the meter measure soon. It does not block.
func (m *LoadMeter) TaskChanged() { wakeup.Send(m.poked) }

// Run measures until ctx ends.
func (m *LoadMeter) Run(ctx context.Context) error {
	for {
		m.measure(time.Now())

		period := calmLoadPeriod
		if len(m.tasks) > 0 {
			period = loadPeriod
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(ctxtime.UntilAligned(period)):
		case <-m.poked:
			_ = ctxtime.Sleep(ctx, loadPause)
		}
	}
}

func (m *LoadMeter) measure(now time.Time) {
	containers := m.cfg.Containers()
	maps.DeleteFunc(containers, func(_ string, c Container) bool { return c.PID <= 0 })
	maps.DeleteFunc(m.tasks, func(id string, _ *watchedTask) bool { return containers[id] == Container{} })

	isDue := !now.Before(m.restUntil)
	for id, c := range containers {
		if m.tasks[id] == nil {
			m.tasks[id] = &watchedTask{}
		} else if !isDue {
			continue
		}
		m.read(m.tasks[id], c, now)
	}
	if isDue {
		m.restUntil = now.Add(min(max(restFactor*time.Since(now), loadPeriod/2), quietTime))
	}

	load := m.machine()
	load.Tasks = make(map[string]sleep.TaskLoad, len(m.tasks))
	for id, t := range m.tasks {
		load.Tasks[id] = t.TaskLoad
	}

	if last := m.load.Load(); last == nil || !isAboutSame(last, load) {
		m.load.Store(load)
		wakeup.Send(m.changed)
	}
}

// read measures a task. Without a control group its memory is slow to read, so that is done only if its processes have
// grown or shrunk.
func (m *LoadMeter) read(t *watchedTask, c Container, now time.Time) {
	use := m.cfg.resources(c, func(_, pages uint64) uint64 {
		last := t.memory
		if last.memory == 0 || !isNear(int64(pages), int64(last.pages), 0) || now.Sub(last.at) > 2*memoryAge {
			t.memory = reading{memory: m.cfg.Memory(c.PID), at: now, pages: pages}
		}
		return t.memory.memory
	})
	if use.Memory > 0 {
		t.Memory = int64(use.Memory) + taskOverhead
		t.Peak = max(t.Peak, t.Memory)
	}

	if t.cpuAt.IsZero() {
		t.cpu, t.cpuAt = use.CPU, now
	}
	if passed := now.Sub(t.cpuAt); passed >= quietTime {
		t.Quiet = time.Duration(since(use.CPU, t.cpu)) < passed/quietShare
		t.cpu, t.cpuAt = use.CPU, now
	}
}

// machine returns a Load without tasks.
func (m *LoadMeter) machine() *sleep.Load {
	memory := readMemory(m.cfg.Root, m.cfg.Builtin)
	available := int64(memory.Available-memory.Uncertain/2) - m.headroom()
	return &sleep.Load{Total: int64(memory.Total), Available: max(available, 0)}
}

// isAboutSame reports whether the leader would decide alike with both loads.
func isAboutSame(a, b *sleep.Load) bool {
	isSameTask := func(x, y sleep.TaskLoad) bool {
		return x.Quiet == y.Quiet && isNear(x.Memory, y.Memory, 1<<20) && isNear(x.Peak, y.Peak, 1<<20)
	}
	return a.Total == b.Total && isNear(a.Available, b.Available, a.Total/256) &&
		maps.EqualFunc(a.Tasks, b.Tasks, isSameTask)
}

// isNear reports whether two amounts differ by at most a sixteenth, or by the tolerance.
func isNear(a, b, tolerance int64) bool {
	return max(a, b)-min(a, b) <= max(min(a, b)/16, tolerance)
}
