package shim

import (
	"bufio"
	"hash/maphash"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// startSteps starts a script that prints a line whenever it has done a step. step lets it do the next.
func startSteps(t *testing.T, script string) (pid int, step func()) {
	cmd := exec.Command("sh", "-c", script)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
	})
	lines := bufio.NewScanner(out)
	return cmd.Process.Pid, func() {
		_, _ = io.WriteString(in, "\n")
		if !lines.Scan() {
			t.Fatal("the script has ended")
		}
		// The kernel adds to the clock of another process only at a tick, or when that process sleeps.
		polltest.Until(t, "the script's sleep", func() bool {
			return !slices.ContainsFunc(descendants(cmd.Process.Pid, cmd.Process.Pid), func(pid int) bool {
				return strings.HasPrefix(procValue(pid, "status", "State:"), "R")
			})
		})
	}
}

// settle waits until the watch has found its processes idle many times in a row.
func settle(t *testing.T, w *idleWatch) {
	t.Helper()
	calm, deadline := 0, time.Now().Add(time.Minute)
	poll(time.Millisecond, func() bool {
		calm++
		if !w.isIdle() {
			calm = 0
			w.allow(0)
		}
		return calm == 20 || time.Now().After(deadline)
	})
	if calm < 20 {
		t.Fatal("sleeping processes do not count as idle")
	}
}

// The first poll after a process has run notices that, however briefly it ran and whoever started it.
func TestIdleWatch(t *testing.T) {
	const steps = "while read x; do echo; done"
	pid, step := startSteps(t, "read x; echo; read x; (echo; "+steps+"); :")
	w := &idleWatch{first: pid, spawned: new(atomic.Int64)}
	var stepOther func()
	for _, tt := range []struct {
		name string
		do   func()
	}{
		{"the first process runs", step},
		{"it forks", step},
		{"only its child runs", step},
		{"the shim starts a process", func() {
			_, stepOther = startSteps(t, steps)
			w.spawned.Add(1)
		}},
		{"only that process runs", func() { stepOther() }},
		{"the guard has not finished", w.forget},
	} {
		settle(t, w)
		tt.do()
		if w.isIdle() {
			t.Errorf("%s: the container counts as idle", tt.name)
		}
	}
}

// Garbage would make the runtime collect it, with all its threads.
func TestIdlePollAllocatesNothing(t *testing.T) {
	pid, step := startSteps(t, "read x; echo; read x")
	step()
	w := &idleWatch{first: pid, spawned: new(atomic.Int64)}
	settle(t, w)
	if n := testing.AllocsPerRun(100, func() { w.isIdle() }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// A server that only wakes for its timers is not read, until it forks or has had the time to fill its room.
func TestTimersCountAsIdle(t *testing.T) {
	const steps = "while read x; do echo; done"
	pid, step := startSteps(t, "for i in 1 2 3; do read x; echo; done; read x; (echo; "+steps+"); :")
	// The machine's /proc would change with every other test.
	dir := t.TempDir()
	fd, err := syscall.Open(dir, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	w := &idleWatch{first: pid, spawned: new(atomic.Int64), list: &processList{dir: fd, seed: maphash.MakeSeed()}}
	defer w.list.close()
	const ample = 3600 * growthPerCPUSecond
	forks := func() {
		if err := os.Mkdir(dir+"/2", 0o755); err != nil {
			t.Fatal(err)
		}
		step()
	}
	for _, tt := range []struct {
		name string
		room int64
		do   func()
		idle bool
	}{
		{"it runs far from its limit", ample, step, true},
		{"it runs near its limit", 1 << 10, step, false},
		{"it runs again, with more room", ample, step, true},
		{"it forks", ample, forks, false},
		{"its child runs near the limit", 1 << 10, step, false},
	} {
		settle(t, w)
		w.allow(tt.room)
		tt.do()
		if got := w.isIdle(); got != tt.idle {
			t.Errorf("%s: idle: %v, want %v", tt.name, got, tt.idle)
		}
	}
}

func TestProcessListShowsAFork(t *testing.T) {
	list := openProcessList(os.Getpid())
	if list == nil {
		t.Fatal("this process has no /proc")
	}
	defer list.close()
	before := list.hash()
	startSteps(t, "read x")
	if after := list.hash(); before == 0 || after == 0 || after == before {
		t.Errorf("the hash is %x, and %x after a fork", before, after)
	}
}
