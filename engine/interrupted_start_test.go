package engine_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// A container whose start the engine has not survived can be started by the next engine, and runs once.
func TestKilledWhileStarting(t *testing.T) {
	skiptest.NotInCI(t)
	e := newEngine(t, testProgram(t), nil, engine.NativeRuntime)
	c, err := e.ContainerCreate(t.Context(), &container.Config{Image: testImage, Cmd: []string{"exit", "3"}},
		&container.HostConfig{NetworkMode: "none"}, nil, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	e.killWhileStarting(t, c.ID)
	e.start(t)
	defer e.remove(t, c.ID)

	if status := e.state(t, c.ID).Status; status != container.StateCreated {
		t.Errorf("after the restart, the container is %s", status)
	}
	if err := e.ContainerStart(t.Context(), c.ID, container.StartOptions{}); err != nil {
		t.Fatal(err)
	}
	code := e.wait(t, c.ID)
	if out, _ := e.logs(t, c.ID); code != 3 || out != "to standard output\n" {
		t.Errorf("exit code %d, output %q", code, out)
	}
}

// killWhileStarting kills the engine after it has recorded a start, and before it has started the shim. In between, the
// engine reads the spec of the last start, and a named pipe keeps it there.
func (e *testEngine) killWhileStarting(t *testing.T, id string) {
	t.Helper()
	spec := filepath.Join(e.dir, "e", "c", id[:12], "shim.json")
	if err := syscall.Mkfifo(spec, 0o600); err != nil {
		t.Fatal(err)
	}
	failed := make(chan error, 1)
	go func() { failed <- e.ContainerStart(t.Context(), id, container.StartOptions{}) }()
	polltest.Until(t, "the beginning of the start", func() bool { return e.state(t, id).Running })
	e.stop(syscall.SIGKILL)
	if err := <-failed; err == nil {
		t.Fatal("the container has started")
	}
	if err := os.Remove(spec); err != nil {
		t.Fatal(err)
	}
}
