package shim

import (
	"context"
	"errors"
	"os/exec"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/native/supervisor"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// startShell runs a script, under the supervisor if traced is set, and returns the shell's process ID.
func startShell(t *testing.T, script string, traced bool) int {
	t.Helper()
	skiptest.Program(t, "bash", "bash")
	shell := exec.Command("bash", "-c", "read; "+script)
	s, err := supervisor.New(supervisor.Config{}, nil)
	input, piped := shell.StdinPipe()
	if err := errors.Join(err, piped); err != nil {
		t.Fatal(err)
	}
	started, over := make(chan error), make(chan struct{})
	go func() {
		defer close(over)
		runtime.LockOSThread() // the thread ends with the goroutine, and the kernel kills what it still traces
		var tracer *supervisor.Tracer
		err := shell.Start()
		if err == nil && traced {
			tracer, err = s.Trace(shell.Process.Pid, specs.User{})
		}
		started <- err
		if tracer != nil {
			tracer.Run(func(unix.WaitStatus, supervisor.Seen) {})
		}
		_ = shell.Wait()
	}()
	err = <-started
	if shell.Process != nil {
		t.Cleanup(func() {
			_, _ = StopProcesses(context.Background(), shell.Process.Pid) // so that it starts no more
			for _, pid := range Processes(shell.Process.Pid) {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
			<-over
		})
	}
	if err := errors.Join(err, input.Close()); err != nil {
		t.Fatal(err)
	}
	return shell.Process.Pid
}

// The shell stops waiting for its last job, and ends, if it sees that stop. The first job is stopped before the pauses.
// The second is often stopped for the tracer, and must not be taken for one like the first.
func TestStopAndContinue(t *testing.T) {
	const script = "set -m; sleep 600 & while :; do (:); done & sleep 600 & fg %3"
	for name, traced := range map[string]bool{"plain": false, "supervised": true} {
		t.Run(name, func(t *testing.T) {
			shell := startShell(t, script, traced)
			var jobs []int
			polltest.Until(t, "the shell waits for its jobs", func() bool {
				jobs = children(shell)
				return len(jobs) == 3 && procValue(shell, "status", "State:") == "S (sleeping)"
			})
			t.Cleanup(func() { // they outlive a shell that has seen a stop, and a subshell outlives its job
				for _, group := range jobs {
					_ = syscall.Kill(-group, syscall.SIGKILL)
				}
			})
			_ = syscall.Kill(jobs[0], syscall.SIGSTOP)
			polltest.Until(t, "the first job stops", func() bool {
				was := activityOf(jobs[0])
				return was.stopped && staysStopped(t.Context(), jobs[0], was)
			})
			for i := range skiptest.Rounds(20, 500) {
				already, err := StopProcesses(t.Context(), shell)
				if err != nil || !slices.Equal(already, jobs[:1]) {
					t.Fatalf("pause %d: stopped already: %v, of the jobs %v; %v", i, already, jobs, err)
				}
				// A traced process runs in the kernel once more, from the signal's delivery to the stop.
				polltest.Until(t, "the others are stopped", func() bool {
					return activityOf(shell).stopped && activityOf(jobs[1]).stopped && activityOf(jobs[2]).stopped
				})
				ContinueProcesses(shell, already)
				polltest.Until(t, "the others run", func() bool {
					return activityOf(shell).runs && activityOf(jobs[1]).runs && activityOf(jobs[2]).runs
				})
			}
		})
	}
}

// A process whose tracer has not got to it yet looks stopped for any time, and still needs SIGCONT after the pause.
func TestSlowTracer(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	process := exec.Command("sleep", "600")
	process.SysProcAttr = &syscall.SysProcAttr{Ptrace: true}
	if err := process.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = process.Process.Kill(), process.Wait() }()
	polltest.Until(t, "it waits for its tracer", func() bool { return activityOf(process.Process.Pid).stopped })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if already, _ := StopProcesses(ctx, process.Process.Pid); len(already) > 0 {
		t.Error("it counts as stopped before the pause")
	}
}
