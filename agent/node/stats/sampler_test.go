package stats

import (
	"context"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"testing"
	"testing/fstest"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

func testSampler(files fstest.MapFS, containers map[string]Container) *Sampler {
	return NewSampler(SamplerConfig{
		Root:       files,
		Containers: func() map[string]Container { return containers },
		Memory:     func(int) uint64 { return 77 },
		Traffic: func() (map[string]Counts, []PairReport) {
			return map[string]Counts{"task": {Sent: 1}}, []PairReport{{To: "idle"}, {"a", "b", Counts{Sent: 2}}}
		},
		Describe: func(r *Report) { r.DiskFree = 3 },
	})
}

func mapFS(files map[string]string) fstest.MapFS {
	out := fstest.MapFS{}
	for name, text := range files {
		out[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return out
}

func TestResources(t *testing.T) {
	const v2, v1 = "sys/fs/cgroup/system.slice/docker-abc.scope/", "sys/fs/cgroup/"
	for name, c := range map[string]struct {
		files map[string]string
		want  Resources
	}{
		"version 2, in a group below the container's": {map[string]string{
			"proc/7/cgroup": "0::/system.slice/docker-abc.scope/init\n",
			v2 + "cpu.stat": "usage_usec 5\nuser_usec 1\n", v2 + "memory.current": "900\n",
			v2 + "memory.stat": "active_file 1\ninactive_file 200\n",
			v2 + "io.stat":     "8:0 rbytes=1 wbytes=20 rios=9\n8:16 rbytes=2 wbytes=0\n",
		}, Resources{5000, 700, 3, 20}},
		"version 1": {map[string]string{
			"proc/7/cgroup": "3:memory:/docker/abc\n2:cpu,cpuacct:/docker/abc\n1:blkio:/docker/abc\n0::/docker/abc\n",

			v1 + "cpuacct/docker/abc/cpuacct.usage":        "5000\n",
			v1 + "memory/docker/abc/memory.usage_in_bytes": "900\n",
			v1 + "memory/docker/abc/memory.stat":           "inactive_file 1\ntotal_inactive_file 200\n",

			v1 + "blkio/docker/abc/blkio.throttle.io_service_bytes_recursive": "8:0 Read 3\n8:0 Write 20\nTotal 23\n",
		}, Resources{5000, 700, 3, 20}},
		"no group of its own": {map[string]string{
			"proc/7/cgroup": "0::/user.slice\n", v1 + "user.slice/memory.current": "900\n",
			"proc/6/cmdline":         "containerd-shim\x00-id\x00abc\x00",
			"proc/7/stat":            "7 (a) b) S 6 0 0 0 0 0 0 0 0 0 1 2 3 4 20",
			"proc/7/task/8/children": "9 10 ", "proc/7/io": "read_bytes: 3\n",
			"proc/9/stat": "9 (c) S 7 0 0 0 0 0 0 0 0 0 90 0 0 0 20", "proc/9/io": "write_bytes: 20\n",
		}, Resources{second, 77, 3, 20}},
		"another machine's process ID": {map[string]string{
			"proc/7/cgroup": "0::/user.slice\n", "proc/6/cmdline": "bash\x00",
			"proc/7/stat": "7 (vi) S 6 0 0 0 0 0 0 0 0 0 1 2 3 4 20",
		}, Resources{}},
		"it has ended": {},
	} {
		s := testSampler(mapFS(c.files), nil)
		equal(t, name, s.cfg.resources(Container{ID: "abc", PID: 7}, func(_, _ uint64) uint64 { return 77 }), c.want)
	}
}

func TestSampler(t *testing.T) {
	files := mapFS(map[string]string{
		"proc/stat":    "cpu  10 20 30 999 999 15 25 0 0 0\ncpu0 1\ncpu1 1\nintr 5\n",
		"proc/meminfo": "MemTotal:       8 kB\nMemFree:  1 kB\nMemAvailable:   3 kB\n",
		"proc/7/stat":  "7 (a) S 6 0 0 0 0 0 0 0 0 0 100 0 0 0 20",
	})
	s := testSampler(files, map[string]Container{"task": {ID: "abc", PID: 7}})
	s.cfg.Builtin = true
	server := httptest.NewServer(s)
	defer server.Close()
	dial := func(_ context.Context, addr string) (net.Conn, error) { return net.Dial("tcp", addr) }
	asked := time.Now().Unix()
	got, err := Fetch(t.Context(), dial, server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	equal(t, "report", got, &Report{
		Clock: got.Clock, Time: min(max(got.Time, asked), time.Now().Unix()),
		CPU: second, Cores: 2, Memory: 5 << 10, MemoryTotal: 8 << 10, DiskFree: 3,
		Tasks: []TaskReport{{"task", Resources{CPU: second, Memory: 77}, Counts{Sent: 1}}},
		Pairs: []PairReport{{"a", "b", Counts{Sent: 2}}},
	})
	server.Close()
	delete(files, "proc/7/stat")
	s.until = time.Now().Add(time.Hour)
	equal(t, "the time of a second request", s.Report().Clock, got.Clock)
	s.until = time.Time{}
	if r := s.Report(); r.Clock == got.Clock || r.Tasks[0].CPU != second {
		t.Errorf("after a process was missed: %+v", r)
	}
}

// On a starved node, reading each container's memory would delay the report that says so for most of a minute.
func TestSlowReadingsDoNotDelayTheReport(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		const tasks, reading = 10, 600 * time.Millisecond
		containers := map[string]Container{}
		for i := range tasks {
			containers[fmt.Sprint("task", i)] = Container{ID: "abc", PID: 7}
		}
		s := testSampler(nil, containers)
		s.cfg.Builtin = true
		var memory uint64
		s.cfg.Memory = func(int) uint64 {
			<-time.After(reading)
			return memory
		}
		measure := func(now uint64) (tasksByMemory map[uint64]int) {
			memory, tasksByMemory = now, map[uint64]int{}
			s.until = time.Time{}
			for _, task := range s.Report().Tasks {
				tasksByMemory[task.Memory]++
			}
			return tasksByMemory
		}
		equal(t, "the first readings", measure(1), map[uint64]int{1: tasks})
		equal(t, "the next readings", measure(2), map[uint64]int{1: tasks - 2, 2: 2})
		for i := 0; measure(2)[2] < tasks; i++ {
			if i == 1000 {
				t.Fatal("some containers are never read again")
			}
		}
	})
}

func TestMemoryOfIdleContainerIsReadRarely(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		files := fstest.MapFS{}
		s := testSampler(files, map[string]Container{"task": {ID: "abc", PID: 7}})
		s.cfg.Builtin = true
		var readings uint64
		s.cfg.Memory = func(int) uint64 {
			readings++
			return readings
		}
		for _, tt := range []struct {
			name         string
			after        time.Duration
			ticks, pages int
			want         uint64
		}{
			{"the first report", 0, 1, 50, 1},
			{"idle", minInterval, 1, 50, 1},
			{"it has grown within a tick", minInterval, 1, 51, 2},
			{"it has computed", minInterval, 2, 51, 3},
			{"idle for long", memoryAge - minInterval, 2, 51, 3},
			{"idle for too long", minInterval, 2, 51, 4},
		} {
			<-time.After(tt.after)
			stat := fmt.Sprintf("7 (a) S 6 0 0 0 0 0 0 0 0 0 %d 0 0 0 20 0 1 0 9 9 %d 9", tt.ticks, tt.pages)
			files["proc/7/stat"] = &fstest.MapFile{Data: []byte(stat)}
			equal(t, tt.name, s.Report().Tasks[0].Memory, tt.want)
		}
	})
}

// The limits of a node's own control group do not bound the containers of Docker.
func TestNodeInContainer(t *testing.T) {
	files := mapFS(map[string]string{
		"proc/stat":                    "cpu  100 0 0 0 0 0 0 0 0 0\ncpu0 1\ncpu1 1\n",
		"proc/meminfo":                 "MemTotal: 8 kB\nMemAvailable: 3 kB\n",
		"proc/self/cgroup":             "0::/\n",
		"sys/fs/cgroup/memory.max":     "2048\n",
		"sys/fs/cgroup/memory.current": "100\n",
		"sys/fs/cgroup/cpu.max":        "1000 1000\n",
		"sys/fs/cgroup/cpu.stat":       "usage_usec 5\n",
	})
	for builtin, want := range map[bool]*Report{
		true:  {CPU: 5000, Cores: 1, Memory: 100, MemoryTotal: 2048},
		false: {CPU: second, Cores: 2, Memory: 5 << 10, MemoryTotal: 8 << 10},
	} {
		got := &Report{}
		readMachine(files, builtin, got)
		equal(t, "report", got, want)
	}
}

func TestThisMachine(t *testing.T) {
	var r Report
	readMachine(os.DirFS("/"), true, &r)
	if r.Cores == 0 || r.Memory == 0 || r.Memory > r.MemoryTotal {
		t.Errorf("%+v", r)
	}
	polltest.Within(t, 2*time.Minute, "this process has worked",
		func() bool {
			use, pages := readProcesses(os.DirFS("/"), os.Getpid())
			return use.CPU > 0 && pages > 0
		})
}
