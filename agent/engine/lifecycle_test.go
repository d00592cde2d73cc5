package engine

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/engine/shim"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/internal/skiptest"
)

// A shell with job control ends its `fg` when it sees the job stop. Its other job has been stopped by somebody else.
func TestPauseWithJobControl(t *testing.T) {
	skiptest.Program(t, "bash", "bash")
	dir, shell := t.TempDir(), exec.Command("bash", "-c", "set -m; sleep 600 & sleep 600 & fg %2")
	if err := errors.Join(shim.Spec{Native: &shim.Native{}}.Write(dir), shell.Start()); err != nil {
		t.Fatal(err)
	}
	var all []int
	t.Cleanup(func() {
		for _, pid := range all {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		_ = shell.Wait()
	})
	awaitStates := func(want string) {
		t.Helper()
		for until, got := time.Now().Add(time.Minute), ""; got != want; time.Sleep(time.Millisecond) {
			if time.Now().After(until) || strings.HasPrefix(got, "Z") {
				t.Fatalf("the shell and its jobs have the states %s, want %s", got, want)
			}
			if got = ""; len(all) < 3 {
				all = shim.Processes(shell.Process.Pid)
			}
			for _, pid := range all {
				stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
				got += strings.Fields(string(stat))[2]
			}
		}
	}
	awaitStates("SSS")
	_ = syscall.Kill(all[1], syscall.SIGSTOP)
	awaitStates("STS")
	c := &ctr{dir: dir, changed: make(chan struct{})}
	c.record = record{ID: "c", Running: true, Pid: all[0], Config: &container.Config{}}
	e := &Engine{log: slog.Default(), events: newEventLog(), containers: map[string]*ctr{"c": c}}
	for range 20 {
		if err := e.ContainerPause("c"); err != nil {
			t.Fatal(err)
		}
		awaitStates("TTT")
		c.record = record{} // the engine restarts
		if err := errors.Join(jsonfile.Read(dir+"/container.json", &c.record), e.ContainerUnpause("c")); err != nil {
			t.Fatal(err)
		}
		awaitStates("STS")
	}
}
