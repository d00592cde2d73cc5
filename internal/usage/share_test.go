package usage

import (
	"strings"
	"testing"
	"testing/fstest"
)

// machine has 1000 KiB of memory, of which 800 are available, and 100 KiB of swap space. Each line of files is a path
// below /sys/fs/cgroup and its content, in which a semicolon ends a line.
func machine(cgroup, files string) fstest.MapFS {
	root := fstest.MapFS{
		"proc/meminfo":     {Data: []byte("MemTotal: 1000 kB\nMemAvailable: 800 kB\nSwapFree: 100 kB\n")},
		"proc/self/cgroup": {Data: []byte(cgroup)},
	}
	for line := range strings.Lines(files) {
		name, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		root[cgroupRoot+"/"+name] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(text, ";", "\n") + "\n")}
	}
	return root
}

func TestOwnMemory(t *testing.T) {
	whole := Memory{1000 << 10, 800 << 10, 100 << 10, "", 0}
	for name, c := range map[string]struct {
		cgroup, files string
		want          Memory
	}{
		"no groups":           {"", "", whole},
		"no limit":            {"0::/a", "a/memory.max max\na/memory.current 5", whole},
		"no limit, version 1": {"4:memory:/a", "memory/a/memory.limit_in_bytes 9223372036854771712", whole},
		"outside of the view": {"0::/../../a", "memory.max 5000", whole},
		"container": {"0::/", `memory.max 5000
			memory.current 4000
			memory.stat anon 1000;active_file 2000;inactive_file 900;slab_reclaimable 100
			memory.swap.max 0`, Memory{5000, 4000, 0, cgroupRoot, 0}},
		"container, version 1": {"4:memory:/docker/id\n0::/", `memory/memory.limit_in_bytes 5000
			memory/memory.usage_in_bytes 4000
			memory/memory.stat total_active_file 2000;total_inactive_file 900
			memory/memory.kmem.usage_in_bytes 100
			memory/memory.memsw.limit_in_bytes 7000
			memory/memory.memsw.usage_in_bytes 4500`, Memory{5000, 4000, 1500, cgroupRoot + "/memory", 100}},
		"a fuller group above": {"0::/slice/unit", `slice/unit/memory.max 5000
			slice/memory.max 9000
			slice/memory.current 8000
			slice/memory.swap.max max`, Memory{5000, 1000, 100 << 10, cgroupRoot + "/slice", 0}},
		"a fuller machine": {"0::/", "memory.max 900000", Memory{900000, 800 << 10, 100 << 10, "", 0}},
		"over the limit":   {"0::/", "memory.max 50\nmemory.current 60", Memory{50, 0, 100 << 10, cgroupRoot, 0}},
	} {
		if got := OwnMemory(machine(c.cgroup, c.files)); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

// A container in a scope beside the node's unit frees nothing of that unit's memory.
func TestCounts(t *testing.T) {
	root := fstest.MapFS{
		"proc/1/cgroup": {Data: []byte("0::/slice/unit")}, "proc/2/cgroup": {Data: []byte("0::/slice/unit2")},
	}
	for group, want := range map[string][2]bool{
		"": {true, true}, cgroupRoot + "/slice": {true, true}, cgroupRoot + "/slice/unit": {true, false},
	} {
		if m := (Memory{Group: group}); m.Counts(root, 1) != want[0] || m.Counts(root, 2) != want[1] {
			t.Errorf("%q: want %v", group, want)
		}
	}
}

func TestOwnCPU(t *testing.T) {
	for name, c := range map[string]struct {
		cgroup, files string
		cores         int
		busy          uint64
	}{
		"no quota":            {"0::/", "cpu.max max 100000", 8, 0},
		"no quota, version 1": {"1:cpu:/", "cpu/cpu.cfs_quota_us -1\ncpu/cpu.cfs_period_us 100000", 8, 0},
		"more than all":       {"0::/", "cpu.max 900000 100000", 8, 0},
		"above": {"0::/a/b", `a/b/cpu.max 400000 100000
			a/cpu.max 150000 100000
			a/cpu.stat usage_usec 7`, 2, 7000},
		"version 1": {"1:cpu,cpuacct:/docker/id", `cpu/cpu.cfs_quota_us 50000
			cpu/cpu.cfs_period_us 100000
			cpuacct/cpuacct.usage 9`, 1, 9},
	} {
		cores, busy, ok := OwnCPU(machine(c.cgroup, c.files), 8)
		if cores != c.cores || busy != c.busy || ok != (c.cores < 8) {
			t.Errorf("%s: %d, %d, %t", name, cores, busy, ok)
		}
	}
}

// Whatever the files say, a process has no more than its machine.
func FuzzShare(f *testing.F) {
	f.Add("0::/a", "a/memory.max 5000\na/cpu.max 1 1")
	f.Add("1:cpu,memory:/", "memory/memory.limit_in_bytes 5\ncpu/cpu.cfs_quota_us 5\ncpu/cpu.cfs_period_us 1")
	f.Fuzz(func(t *testing.T, cgroup, files string) {
		root := machine(cgroup, files)
		m := OwnMemory(root)
		cores, _, _ := OwnCPU(root, 8)
		if m.Total > 1000<<10 || m.Available > m.Total || m.Swap > 100<<10 || cores < 1 || cores > 8 {
			t.Errorf("%+v, %d processors", m, cores)
		}
	})
}
