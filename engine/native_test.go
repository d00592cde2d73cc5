package engine_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/pkg/parsers/kernel"

	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// testNative runs the containers of the other tests with the runtimes in the machine's kernel.
func testNative(t *testing.T, program string) {
	names := []string{engine.NativeRuntime, "crun"}
	if !skiptest.Once() {
		names = append(names, "runc")
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := name
			if name != engine.NativeRuntime {
				path = skiptest.Program(t, name, name)
			}
			all := suiteAccounts()
			if len(all) > 1 && !skiptest.Thorough() { // the two programs get one account each
				delete(all, map[string]string{"crun": "own account", "runc": "without privileges"}[name])
			}
			for name, account := range all {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					e := newEngine(t, program, account, path)
					testKilledShim(t, e)
					testUsers(t, e)
					testLimits(t, e)
					testLife(t, e)
					testInitFiles(t, e)
					testAttach(t, e)
					testCrash(t, e)
					testCopyOntoMount(t, e)
					testChangedRoot(t, e)
					testSysctls(t, e)
					testStoppedFiles(t, e)
					testTerminated(t, e)
					testOneShim(t, e)
					if path == engine.NativeRuntime {
						testConfinedChecks(t, e)
						testExecPrograms(t, e)
						testCheckLeavesProcess(t, e)
					}
					if account == nil || path == engine.NativeRuntime { // with a single user, all build in gVisor
						testBuild(t, e)
					}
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
	polltest.Until(t, "the container's output", func() bool { out, _ := e.logs(t, id); return out == "written\n" })
	if err := e.ContainerRestart(t.Context(), id, container.StopOptions{}); err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "its second output", func() bool {
		out, _ := e.logs(t, id)
		return strings.Count(out, "written") == 2
	})
	if _, code := e.exec(t, id, "/missing"); code == 0 { // crun leaves a process then, which has to be waited for
		t.Error("exec of a program that is not there has succeeded")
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
	e.signalShims(syscall.SIGKILL)
	polltest.Until(t, "the end of the container", func() bool {
		now, err := e.ContainerInspect(t.Context(), id)
		return err == nil && !now.State.Running
	})
	polltest.Until(t, "the end of its process", func() bool {
		line, _ := os.ReadFile("/proc/" + strconv.Itoa(i.State.Pid) + "/cmdline")
		return len(line) == 0
	})
	e.remove(t, id)
}

func (e *testEngine) shims() (pids []int) {
	for _, pid := range e.processes() {
		line, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
		if strings.HasPrefix(string(line), "meshswarm\x00shim\x00") {
			pids = append(pids, pid)
		}
	}
	return pids
}

func (e *testEngine) signalShims(s syscall.Signal) {
	for _, pid := range e.shims() {
		_ = syscall.Kill(pid, s)
	}
}

// testTerminated: at a shutdown, all processes beside a container get SIGTERM. The container has time to stop.
func testTerminated(t *testing.T, e *testEngine) {
	id, err := e.startAs(t, "", "write", "/data/file", "")
	if err != nil {
		t.Fatal(err)
	}
	defer e.remove(t, id)
	polltest.Until(t, "the container's output", func() bool { out, _ := e.logs(t, id); return out == "written\n" })
	for _, pid := range e.processes() {
		if pid != e.process.Process.Pid {
			_ = syscall.Kill(pid, syscall.SIGTERM)
		}
	}
	code := e.wait(t, id)
	if out, _ := e.logs(t, id); code != 7 || out != "written\nstopped\n" {
		t.Errorf("after SIGTERM: exit code %d, %q", code, out)
	}
}

// testSysctls: a container has its own settings for IPC, even if its files belong to another user than root.
func testSysctls(t *testing.T, e *testEngine) {
	cfg := container.Config{Cmd: []string{"read", "/proc/sys/kernel/msgmax"}, User: "1000"}
	got := e.once(t, cfg, container.HostConfig{Sysctls: map[string]string{"kernel.msgmax": "9000"}})
	old := !kernel.CheckKernelVersion(6, 9, 0) && strings.Contains(got.failure, "needs Linux 6.9")
	if got.output != "1000 9000\n\n" && !old {
		t.Errorf("a sysctl: %+v", got)
	}
	for _, name := range []string{"kernel.shmall2", "net.ipv4.nothing", "vm.swappiness"} {
		got := e.once(t, cfg, container.HostConfig{Sysctls: map[string]string{name: "1"}})
		if got.code != -1 || !strings.Contains(got.failure, name) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// testChangedRoot: a first process that has changed its root, as name servers do, hides nothing from the engine.
func testChangedRoot(t *testing.T, e *testEngine) {
	id, err := e.startAs(t, "", "chroot", "/data")
	if err != nil {
		t.Fatal(err)
	}
	defer e.remove(t, id)
	polltest.Until(t, "the container's output", func() bool { out, _ := e.logs(t, id); return out == "changed\n" })
	if _, err := e.ContainerStatPath(t.Context(), id, "/program"); err != nil {
		t.Error(err)
	}
	x, err := e.ContainerExecCreate(t.Context(), id,
		container.ExecOptions{Cmd: []string{"/program", "exit", "0"}, Tty: true, AttachStdout: true})
	if err != nil {
		t.Fatal(err)
	}
	a, err := e.ContainerExecAttach(t.Context(), x.ID, container.ExecAttachOptions{Tty: true})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if out, _ := io.ReadAll(a.Reader); !strings.HasSuffix(strings.TrimSpace(string(out)), "to standard error") {
		t.Errorf("exec with a terminal: %q", out)
	}
}

// testCopyOntoMount: a copy replaces neither a mounted file, nor the one that it hides.
func testCopyOntoMount(t *testing.T, e *testEngine) {
	c, err := e.ContainerCreate(t.Context(), &container.Config{Image: testImage, Cmd: []string{"fill", "0"}},
		&container.HostConfig{NetworkMode: "none", Binds: []string{e.dir + "/program:/new/file:ro"}}, nil, nil, "")
	if err == nil {
		err = e.ContainerStart(t.Context(), c.ID, container.StartOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	defer e.remove(t, c.ID)
	if err := e.put(t, c.ID, "/"); !strings.Contains(fmt.Sprint(err), "cannot be replaced") {
		t.Errorf("a copy onto a mounted file: %v", err)
	}
	if stat, err := e.ContainerStatPath(t.Context(), c.ID, "/new/file"); err != nil || stat.Size < 1<<20 {
		t.Errorf("the mounted file: %+v, %v", stat, err)
	}
}

// testCrash: the kernel does not end a first process with a fault while that is traced.
func testCrash(t *testing.T, e *testEngine) {
	host := container.HostConfig{PidsLimit: new(int64(100))}
	if got := e.once(t, container.Config{Cmd: []string{"crash"}}, host); got.code != 139 {
		t.Errorf("a container with a fault: %+v", got)
	}
	// The limit has room for an init process.
	host.Init, host.PidsLimit = new(true), new(int64(2))
	cfg := container.Config{Entrypoint: []string{"/missing"}}
	if got := e.once(t, cfg, host); got.code != 127 {
		t.Errorf("an init process with a limit of two: %+v", got)
	}
}

// testStoppedFiles: the files of a container can be copied and listed while it does not run.
func testStoppedFiles(t *testing.T, e *testEngine) {
	id, err := e.startAs(t, "", "mkdir", "/made")
	if err != nil {
		t.Fatal(err)
	}
	defer e.remove(t, id)
	e.wait(t, id)
	if err := os.Truncate(e.dir+"/e/c/"+id[:12]+"/pid", 0); err != nil { // as after a loss of power
		t.Fatal(err)
	}
	if err := e.put(t, id, "/made"); err != nil {
		t.Error(err)
	}
	if got, err := e.get(t, id, "/made/new/file"); err != nil || !strings.HasSuffix(got, " text\n") {
		t.Errorf("a copied file: %q, %v", got, err)
	}
	all, err := e.ContainerList(t.Context(), container.ListOptions{Size: true, Limit: 1})
	if err != nil || len(all) != 1 || all[0].SizeRw != int64(len("text")) {
		t.Errorf("its size: %+v, %v", all, err)
	}
	if changes, err := e.ContainerDiff(t.Context(), id); !strings.Contains(fmt.Sprint(changes), "A /made/new/file") {
		t.Errorf("changes: %s, %v", changes, err)
	}
}

// outcome is how a container has ended. failure is the error of its creation or start, or that in its state.
type outcome struct {
	code            int64
	output, failure string
}

// once runs a container to its end. It is removed with the test.
func (e *testEngine) once(t *testing.T, cfg container.Config, host container.HostConfig) outcome {
	t.Helper()
	cfg.Image, host.NetworkMode = cmp.Or(cfg.Image, testImage), cmp.Or(host.NetworkMode, "none")
	c, err := e.ContainerCreate(t.Context(), &cfg, &host, nil, nil, "")
	if err == nil {
		t.Cleanup(func() { _ = e.ContainerRemove(context.Background(), c.ID, container.RemoveOptions{Force: true}) })
		err = e.ContainerStart(t.Context(), c.ID, container.StartOptions{})
	}
	if err != nil {
		return outcome{code: -1, failure: err.Error()}
	}
	code := e.wait(t, c.ID)
	i, err := e.ContainerInspect(t.Context(), c.ID)
	if err != nil {
		t.Fatal(err)
	}
	out, errs := e.logs(t, c.ID)
	return outcome{code, out + errs, i.State.Error}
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
