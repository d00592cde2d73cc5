package stats

import (
	"fmt"
	"testing"
	"testing/fstest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/sched/sleep"
)

func TestLoadMeter(t *testing.T) {
	const mib, group = 1 << 20, "sys/fs/cgroup/abc/"
	files := mapFS(map[string]string{"proc/7/cgroup": "0::/abc\n"})
	containers := map[string]Container{"task": {ID: "abc", PID: 7}}
	cfg := SamplerConfig{Root: files, Containers: func() map[string]Container { return containers }}
	m := NewLoadMeter(cfg, func() int64 { return mib })

	task := func(memory, peak int64, quiet bool) map[string]sleep.TaskLoad {
		used := sleep.TaskLoad{Memory: memory*mib + taskOverhead, Peak: peak*mib + taskOverhead, Quiet: quiet}
		return map[string]sleep.TaskLoad{"task": used}
	}
	now := time.Now()
	for _, step := range []struct {
		name              string
		available, memory int64 // MiB
		cpu               time.Duration
		want              map[string]sleep.TaskLoad // nil: no news
	}{
		{"a new task is not quiet", 500, 100, time.Second, task(100, 100, false)},
		{"it computes", 300, 300, 2 * time.Second, task(300, 300, false)},
		{"it rests, and keeps its peak", 550, 50, 2100 * time.Millisecond, task(50, 300, true)},
		{"small changes are no news", 549, 51, 2200 * time.Millisecond, nil},
		{"it has ended", 600, 0, 0, map[string]sleep.TaskLoad{}},
	} {
		for name, text := range map[string]string{
			"proc/meminfo":           fmt.Sprintf("MemTotal: %d kB\nMemAvailable: %d kB\n", 1<<20, step.available<<10),
			group + "memory.current": fmt.Sprint(step.memory * mib),
			group + "cpu.stat":       fmt.Sprint("usage_usec ", step.cpu.Microseconds()),
		} {
			files[name] = &fstest.MapFile{Data: []byte(text)}
		}
		if step.memory == 0 {
			clear(containers)
		}

		m.measure(now)
		now = now.Add(quietTime)

		var got, want *sleep.Load
		select {
		case <-m.Changed():
			got = m.Load()
		default:
		}
		if step.want != nil {
			want = &sleep.Load{Total: 1 << 30, Available: (step.available - 1) * mib, Tasks: step.want}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s: %s", step.name, diff)
		}
	}
}
