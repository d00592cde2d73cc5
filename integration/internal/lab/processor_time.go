package lab

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// ProcessorMeter measures the processor time of a node with the built-in engine. It is a control group, so it also
// counts helpers that have ended, and those that are no children of the agent.
type ProcessorMeter struct{ group string }

// NewProcessorMeter returns a meter that lasts until the test ends. Create it before the machines that use it.
func NewProcessorMeter(t testing.TB) ProcessorMeter {
	t.Helper()
	AsRoot(t, "create control groups")
	group, err := os.MkdirTemp(cgroup2(t), tempPrefix())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { removeGroup(t, group) })
	return ProcessorMeter{group}
}

// Wrapper returns the command that executes a node in the meter.
func (m ProcessorMeter) Wrapper() []string {
	return []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, m.group}
}

// UseMeter makes a meter count all processes of a host that is on, until the host is switched off.
func (h *Host) UseMeter(t testing.TB, m ProcessorMeter) {
	t.Helper()
	h.wrapper = m.Wrapper()
	for _, pid := range Tree(h.init.Process.Pid) {
		if err := os.WriteFile(filepath.Join(m.group, "cgroup.procs"), fmt.Append(nil, pid), 0); err != nil {
			t.Fatal(err)
		}
	}
}

// Total returns the time that the node has used so far, with its tasks.
func (m ProcessorMeter) Total(t testing.TB) time.Duration {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(m.group, "cpu.stat"))
	var micros time.Duration
	if err == nil {
		_, err = fmt.Sscanf(string(text), "usage_usec %d", &micros)
	}
	if err != nil {
		t.Fatal(err)
	}
	return micros * time.Microsecond
}

// Task returns the part of Total that the running task with a program has used.
func (m ProcessorMeter) Task(t testing.TB, program string) time.Duration {
	t.Helper()
	for _, pid := range m.Processes(t) {
		command, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // it may have ended
		if bytes.HasPrefix(command, []byte(program+"\x00")) {
			return treeTime(pid)
		}
	}
	t.Fatalf("%s does not run in %s: with systemd, containers have their own control groups", program, m.group)
	return 0
}

// Processes returns the IDs of all processes of the node and its tasks.
func (m ProcessorMeter) Processes(t testing.TB) (pids []int) {
	t.Helper()
	members, err := os.ReadFile(filepath.Join(m.group, "cgroup.procs"))
	if err != nil {
		t.Fatal(err)
	}
	for member := range strings.FieldsSeq(string(members)) {
		pid, _ := strconv.Atoi(member) // they are digits
		pids = append(pids, pid)
	}
	return pids
}

// treeTime returns the processor time of a process and its descendants, including those that have been waited for.
func treeTime(pid int) time.Duration { return ProcessorTime(Tree(pid)) }

// ProcessorTime returns the processor time of processes, and of the children that they have waited for.
func ProcessorTime(pids []int) (sum time.Duration) {
	const tick = 10 * time.Millisecond
	for _, pid := range pids {
		fields := statFields(pid)
		if len(fields) < 15 {
			continue // it has ended
		}
		for _, field := range fields[11:15] { // utime, stime, cutime and cstime
			ticks, _ := strconv.Atoi(field)
			sum += time.Duration(ticks) * tick
		}
	}
	return sum
}

// statFields returns the fields of /proc/PID/stat after the name, or none if the process has ended.
func statFields(pid int) []string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
}
