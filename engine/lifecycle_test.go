package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"

	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// engineWith returns an engine without a directory, which has one container.
func engineWith(c *ctr) *Engine {
	e := &Engine{log: slog.New(slog.DiscardHandler), runtimes: &runtimes{ids: userns.Own()}, eventLog: newEventLog()}
	e.table = &containerTable{runtimes: e.runtimes, events: e.eventLog, log: e.log, all: map[string]*ctr{c.ID: c}}
	e.images = &imageStore{}
	e.assemble()
	return e
}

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
			got = ""
			if len(all) < 3 {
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
	e := engineWith(c)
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

// A client that repeats a slow start learns of its failure, and so does one that follows the events.
func TestRepeatedStart(t *testing.T) {
	c := &ctr{dir: filepath.Join(os.DevNull, "c"), changed: make(chan struct{})}
	c.record = record{ID: "c", Config: &container.Config{}, HostConfig: &container.HostConfig{}}
	e := engineWith(c)
	c.files.Lock()
	first, changed := make(chan error), c.changed
	go func() { first <- e.ContainerStart(t.Context(), "c", "", "") }()
	<-changed
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := e.ContainerStart(ended, "c", "", ""); !errors.Is(err, context.Canceled) {
		t.Errorf("while the first request lasts, the second returns %v", err)
	}
	c.files.Unlock()
	if err := <-first; err == nil {
		t.Fatal("the container has started")
	}
	past, later := e.SubscribeToEvents(time.Unix(1, 0), time.Time{}, filters.NewArgs(filters.Arg("event", "die")))
	defer e.UnsubscribeFromEvents(later)
	if len(past) != 1 {
		t.Errorf("the events are %v", past)
	}
}
