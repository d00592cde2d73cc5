package engine_test

import (
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/agent/engine"
	"github.com/meshswarm/meshswarm/internal/skiptest"
)

// testNative runs the containers of the other tests with the runtimes in the machine's kernel.
func testNative(t *testing.T, program string) {
	for _, name := range []string{engine.NativeRuntime, "crun", "runc"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := name
			if name != engine.NativeRuntime {
				path = skiptest.Program(t, name, name)
			}
			accounts := map[string]*syscall.Credential{"own account": nil}
			if os.Getuid() == 0 {
				accounts["without privileges"] = &syscall.Credential{Uid: 23456, Gid: 23456}
			}
			for name, account := range accounts {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					e := newEngine(t, program, account, path)
					testKilledShim(t, e)
					testUsers(t, e)
					testLimits(t, e)
					testLife(t, e)
					testAttach(t, e)
				})
			}
		})
	}
}

// startAs starts a container as a user, and returns its ID and the error of the start.
func (e *testEngine) startAs(t *testing.T, user string, args ...string) (string, error) {
	t.Helper()
	c, err := e.ContainerCreate(t.Context(), &container.Config{Image: testImage, Cmd: args, User: user},
		&container.HostConfig{NetworkMode: "none", Mounts: []mount.Mount{{Type: mount.TypeTmpfs, Target: "/data"}}},
		nil, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	return c.ID, e.ContainerStart(t.Context(), c.ID, container.StartOptions{})
}

func (e *testEngine) remove(t *testing.T, id string) {
	t.Helper()
	if err := e.ContainerRemove(t.Context(), id, container.RemoveOptions{Force: true}); err != nil {
		t.Error(err)
	}
}

// testUsers: what a container writes outlives its stop, as in Docker.
func testUsers(t *testing.T, e *testEngine) {
	id, err := e.startAs(t, "", "write", "/new", "kept")
	if err != nil {
		t.Fatal(err)
	}
	defer e.remove(t, id)
	await(t, "the container's output", func() bool { out, _ := e.logs(t, id); return out == "written\n" })
	if err := e.ContainerRestart(t.Context(), id, container.StopOptions{}); err != nil {
		t.Fatal(err)
	}
	if out, code := e.exec(t, id, "/program", "read", "/new"); out != "0 kept\n" || code != 0 {
		t.Errorf("after a restart: %q, %d", out, code)
	}
}

// testKilledShim: the processes of a container whose shim was killed end with it.
func testKilledShim(t *testing.T, e *testEngine) {
	id, err := e.startAs(t, "", "write", "/data/file", "")
	if err != nil {
		t.Fatal(err)
	}
	i, err := e.ContainerInspect(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	for _, pid := range e.processes() {
		line, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
		if strings.HasPrefix(string(line), "meshswarm\x00shim\x00") {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	await(t, "the end of the container", func() bool {
		now, err := e.ContainerInspect(t.Context(), id)
		return err == nil && !now.State.Running
	})
	await(t, "the end of its process", func() bool {
		line, _ := os.ReadFile("/proc/" + strconv.Itoa(i.State.Pid) + "/cmdline")
		return len(line) == 0
	})
	e.remove(t, id)
}

// FindNative accepts no other program.
func TestFindNative(t *testing.T) {
	for path, want := range map[string]string{
		"/nonexistent": "no such file", "/": "is a directory", "true": "neither crun nor runc",
	} {
		if _, err := engine.FindNative(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", path, err)
		}
	}
}
