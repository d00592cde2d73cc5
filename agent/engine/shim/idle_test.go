package shim

import (
	"bufio"
	"io"
	"os/exec"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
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
