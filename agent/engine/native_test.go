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

// testNative runs the containers of testLife with the machine's OCI runtimes.
func testNative(t *testing.T, program string) {
	for _, name := range []string{"crun", "runc"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := skiptest.Program(t, name, name)
			if os.Getuid() == 0 {
				t.Run("as root", func(t *testing.T) {
					t.Parallel()
					e := newEngine(t, program, nil, path)
					testUsers(t, e)
					testLife(t, e)
				})
			}
			t.Run("without privileges", func(t *testing.T) {
				t.Parallel()
				var account *syscall.Credential
				if os.Getuid() == 0 {
					account = &syscall.Credential{Uid: 23456, Gid: 23456}
				}
				e := newEngine(t, program, account, path)
				testKilledShim(t, e)
				if name == "runc" {
					testSingleUser(t, e)
					return
				}
				testLife(t, e)
			})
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

// testUsers: root has all users, and what a container writes outlives its stop, as in Docker.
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

// testSingleUser: without a range of user IDs, runc cannot run a container as another user than root, and says so.
func testSingleUser(t *testing.T, e *testEngine) {
	id, err := e.startAs(t, "1000", "exit", "0")
	defer e.remove(t, id)
	if err == nil || !strings.Contains(err.Error(), "the account has no range of user IDs") {
		t.Errorf("started as another user: %v", err)
	}
}

// testKilledShim: the processes of a container whose shim was killed end with its next start, or its removal.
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
	e.remove(t, id)
	await(t, "the end of its process", func() bool { return syscall.Kill(i.State.Pid, 0) != nil })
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
