package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// SmallMachine limits the memory and the processor time of a node with the built-in engine, together with its tasks.
// It uses control groups of version 1.
type SmallMachine struct {
	t                    testing.TB
	cpu, cpuacct, memory string // the control groups
}

// NewSmallMachine returns a machine with so many bytes of memory and no swap space, and a percentage of one core. The
// memory includes the page cache and the kernel's objects. Create it before the Machines that use it.
func NewSmallMachine(t testing.TB, memory, percent int) SmallMachine {
	t.Helper()
	AsRoot(t, "create control groups")
	groups, _ := os.ReadFile("/proc/self/cgroup") // without it, the test is skipped
	own := regexp.MustCompile(`(?m)^\d+:memory:(.*)$`).FindSubmatch(groups)
	if own == nil {
		skiptest.Lacks(t, "the memory controller of cgroup v1")
	}
	// The group for memory is below the test's own, whose limit therefore still applies.
	m := SmallMachine{t: t, cpu: newGroup(t, "cpu"), memory: newGroup(t, "memory"+string(own[1]))}
	// A node expects both groups under one name. Most distributions mount the two controllers together.
	m.cpuacct = filepath.Join("/sys/fs/cgroup/cpuacct", filepath.Base(m.cpu))
	if os.Mkdir(m.cpuacct, 0o755) == nil {
		t.Cleanup(func() { removeGroup(t, m.cpuacct) })
	}
	must(t, "chmod", nil, "755", m.cpu, m.memory) // an unprivileged node reads its limits
	m.set(m.cpu, "cpu.cfs_quota_us", cpuPeriod*percent/100)
	m.set(m.memory, "memory.limit_in_bytes", memory)
	m.set(m.memory, "memory.swappiness", 0)
	return m
}

// Wrapper returns the command that executes a node on the machine.
func (m SmallMachine) Wrapper() []string {
	const enter = `for g in "$0" "$1" "$2"; do echo $$ >"$g/cgroup.procs" || exit; done; shift 2; exec "$@"`
	return []string{"sh", "-c", enter, m.cpu, m.cpuacct, m.memory}
}

// MachineUsage is what a SmallMachine uses now, and what it has used so far.
type MachineUsage struct {
	// Memory is the bytes of the processes and of the kernel's objects now, without the page cache.
	Memory float64
	// Peak is the most bytes so far, with the page cache. Kills counts the processes that the kernel has killed.
	Peak, Kills float64
	// Busy is the processor time in seconds. Throttled counts the periods of 100 ms in which the quota ran out.
	Busy, Throttled float64
}

// Usage reads the machine's counters.
func (m SmallMachine) Usage() MachineUsage {
	m.t.Helper()
	return MachineUsage{
		Memory: m.read(m.memory, "memory.stat", "total_rss ") + m.read(m.memory, "memory.stat", "total_shmem ") +
			m.read(m.memory, "memory.kmem.usage_in_bytes", ""),
		Peak:      m.read(m.memory, "memory.max_usage_in_bytes", ""),
		Kills:     m.read(m.memory, "memory.oom_control", "oom_kill "),
		Busy:      m.read(m.cpuacct, "cpuacct.usage", "") / 1e9,
		Throttled: m.read(m.cpu, "cpu.stat", "nr_throttled "),
	}
}

// read returns the number that follows a prefix in a line of a group's file.
func (m SmallMachine) read(group, file, prefix string) float64 {
	m.t.Helper()
	text, err := os.ReadFile(filepath.Join(group, file))
	found := regexp.MustCompile(`(?m)^` + prefix + `(\d+)$`).FindSubmatch(text)
	if found == nil {
		m.t.Fatalf("no %q in %s of %s: %v", prefix, file, group, err)
	}
	value, _ := strconv.ParseFloat(string(found[1]), 64) // they are digits
	return value
}

func (m SmallMachine) set(group, file string, value int) {
	m.t.Helper()
	if err := os.WriteFile(filepath.Join(group, file), fmt.Append(nil, value), 0); err != nil {
		m.t.Fatal(err)
	}
}
