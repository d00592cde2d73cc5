package engine_test

import (
	"fmt"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// testTask is a task's container with its sandbox, as the node makes them.
type testTask struct {
	*testEngine
	box, id string // the containers
	shared  string // the sandbox's directory
}

// testOneShim: one process serves a task and its sandbox, and each of the two containers still has its own life.
func testOneShim(t *testing.T, e *testEngine) {
	task := e.startTask(t)
	task.awaitOneShim(t)

	e.restart(t, e.runtime...)
	task.answers(t, "after a restart of the engine")
	if err := e.ContainerStop(t.Context(), task.id, container.StopOptions{}); err != nil {
		t.Fatal(err)
	}
	task.answers(t, "after the end of its task")
	polltest.Until(t, "the end of the task's mounts", func() bool {
		mounts, err := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", e.state(t, task.box).Pid))
		return err == nil && !strings.Contains(string(mounts), task.id[:12])
	})

	if err := e.ContainerStart(t.Context(), task.id, container.StartOptions{}); err != nil {
		t.Fatal(err)
	}
	task.awaitOneShim(t)
	if err := e.ContainerKill(t.Context(), task.box, "KILL"); err != nil {
		t.Fatal(err)
	}
	if code := e.wait(t, task.box); code != 137 || !e.state(t, task.id).Running {
		t.Errorf("the killed sandbox has the exit code %d, and its task is %+v", code, e.state(t, task.id))
	}
	if _, err := sandbox.Listeners(t.Context(), task.shared); err == nil {
		t.Error("the killed sandbox answers")
	}
	task.removeBoth(t)

	for signal, want := range map[syscall.Signal]string{syscall.SIGTERM: "7 0", syscall.SIGKILL: "137 137"} {
		task := e.startTask(t)
		task.awaitOneShim(t)
		polltest.Until(t, "the task's output", func() bool { out, _ := e.logs(t, task.id); return out != "" })
		e.signalShims(signal)
		if got := fmt.Sprint(e.wait(t, task.id), e.wait(t, task.box)); got != want {
			t.Errorf("the shim got %v: the task and its sandbox have the exit codes %s, want %s", signal, got, want)
		}
		task.removeBoth(t)
	}
	testFailedSandbox(t, e)
}

// testFailedSandbox: the node and the log say why a setup has failed.
func testFailedSandbox(t *testing.T, e *testEngine) {
	shared := e.sharedDir(t) // without a spec
	box := e.startSandbox(t, shared)
	code := e.wait(t, box)
	_, logged := e.logs(t, box)
	_, err := sandbox.RequestHandover(t.Context(), shared)
	const cause = sandbox.SpecFile
	if code != 1 || !strings.Contains(logged, cause) || !strings.Contains(fmt.Sprint(err), cause) {
		t.Errorf("a sandbox without a spec: exit code %d, log %q, handover: %v", code, logged, err)
	}
	e.remove(t, box)
}

func (e *testEngine) sharedDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp(e.dir, "shared")
	if err == nil && e.account != nil {
		err = os.Chown(dir, int(e.account.Uid), int(e.account.Gid))
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func (e *testEngine) startSandbox(t *testing.T, shared string) string {
	t.Helper()
	return e.launch(t, &container.Config{Image: "sandbox:1", NetworkDisabled: true}, &container.HostConfig{
		NetworkMode: "none", Mounts: []mount.Mount{{Type: mount.TypeBind, Source: shared, Target: sandbox.MountPoint}},
	})
}

// startTask starts a task as a user other than root. With emulated users, its shim has a user namespace of its own.
func (e *testEngine) startTask(t *testing.T) *testTask {
	t.Helper()
	task := &testTask{testEngine: e, shared: e.sharedDir(t)}
	device := sandbox.DeviceSpec{
		Name: "eth0", NetworkID: "n", MTU: 1400, Addrs: []netip.Prefix{netip.MustParsePrefix("10.0.0.2/24")},
	}
	err := sandbox.Spec{Devices: []sandbox.DeviceSpec{device}}.Write(task.shared)
	if err == nil {
		err = os.Chmod(task.shared+"/"+sandbox.SpecFile, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	task.box = e.startSandbox(t, task.shared)
	task.id = e.launch(t, &container.Config{
		Image: testImage, Cmd: []string{"write", "/dev/shm/file", ""}, User: "1000",
		Labels: map[string]string{"com.docker.swarm.task.id": "task"},
	}, &container.HostConfig{NetworkMode: container.NetworkMode("container:" + task.box)})
	return task
}

// removeBoth removes the task and its sandbox, and waits for the end of their shim.
func (task *testTask) removeBoth(t *testing.T) {
	t.Helper()
	task.remove(t, task.id)
	task.remove(t, task.box)
	polltest.Until(t, "the end of the shim", func() bool { return len(task.shims()) == 0 })
}

// awaitOneShim waits until the engine knows that the task's shim has the sandbox, and no other shim is left.
func (task *testTask) awaitOneShim(t *testing.T) {
	t.Helper()
	polltest.Until(t, "one shim for the task and its sandbox", func() bool {
		shims := task.shims()
		if len(shims) != 1 || task.state(t, task.box).Pid != shims[0] {
			return false
		}
		line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", shims[0]))
		return strings.Contains(string(line), task.id[:12])
	})
	task.answers(t, "in the shim of its task")
}

// answers checks that the sandbox runs, and gives the node its device.
func (task *testTask) answers(t *testing.T, when string) {
	t.Helper()
	if s := task.state(t, task.box); !s.Running {
		t.Fatalf("%s, the sandbox is %+v", when, s)
	}
	if err := askAs(task.account, func() error {
		h, err := sandbox.RequestHandover(t.Context(), task.shared)
		if err == nil && len(h.Devices) != 1 {
			err = fmt.Errorf("devices: %+v", h.Devices)
		}
		_ = h.Close()
		return err
	}); err != nil {
		t.Fatalf("%s, the sandbox does not answer: %v", when, err)
	}
}

// askAs runs a request on a thread with the effective user of an account: a sandbox answers only its node's.
func askAs(account *syscall.Credential, request func() error) error {
	if account == nil {
		return request()
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		const unchanged = ^uintptr(0)
		_, _, errno := syscall.RawSyscall(syscall.SYS_SETRESUID, unchanged, uintptr(account.Uid), unchanged)
		if errno != 0 {
			done <- errno
			return
		}
		done <- request()
	}()
	return <-done
}
