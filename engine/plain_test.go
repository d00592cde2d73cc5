package engine_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// newPlain starts an engine without namespaces. Its directory has the file "key".
func newPlain(t *testing.T, account *syscall.Credential, runtime string) (e *testEngine, dir string) {
	t.Helper()
	t.Parallel()
	if err := engine.CheckPlain(engine.LandlockRuntime); err != nil {
		skiptest.Lacks(t, "%v", err)
	}
	e = newEngine(t, testProgram(t), account, runtime)
	if err := os.WriteFile(e.dir+"/e/key", []byte("the key"), 0o644); err != nil {
		t.Fatal(err)
	}
	return e, e.dir + "/e"
}

// startWith starts a container that has written a file, and waits.
func (e *testEngine) startWith(t *testing.T, workDir, file string, host container.HostConfig) string {
	t.Helper()
	host.NetworkMode = "none"
	cfg := &container.Config{Image: testImage, WorkingDir: workDir, Cmd: []string{"write", file, "x"}}
	c, err := e.ContainerCreate(t.Context(), cfg, &host, nil, nil, "")
	if err == nil {
		err = e.ContainerStart(t.Context(), c.ID, container.StartOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "the container's file", func() bool { out, _ := e.logs(t, c.ID); return out == "written\n" })
	return c.ID
}

func TestPlainEngine(t *testing.T) {
	e, _ := newPlain(t, accounts()["without privileges"], engine.LandlockRuntime)
	testLimits(t, e)
	testLife(t, e)
	testCopy(t, e)
	testInitFiles(t, e)
	testTerminated(t, e)
}

// A container reaches neither the node's keys, socket and processes, nor another container's files, also not by links.
func TestPlainIsolation(t *testing.T) {
	for name, account := range accounts() {
		t.Run(name, func(t *testing.T) {
			e, dir := newPlain(t, account, engine.LandlockRuntime)
			other := e.startWith(t, "", "/v/secret", container.HostConfig{Binds: []string{"theirs:/v"}})
			defer e.remove(t, other)
			checkConfined(t, e, other)
			volume := []mount.Mount{{Type: mount.TypeVolume, Source: "mine", Target: "/data"}}
			run := func(mounts []mount.Mount, args ...string) outcome {
				return e.once(t, container.Config{Cmd: args}, container.HostConfig{Mounts: mounts})
			}
			// The other attempts are about the machine's kernel, and this container has its own.
			got := run(volume, "attempt", dir, strconv.Itoa(e.process.Process.Pid))
			if !strings.HasSuffix(got.output, "tried\n") || strings.Contains(got.output, dir) ||
				strings.Contains(got.output, "engine") {
				t.Errorf("%+v", got)
			}
			theirs, err := e.VolumeInspect(t.Context(), "theirs")
			if _, there := os.Stat(theirs.Mountpoint + "/secret"); err != nil || there != nil {
				t.Fatal(err, there)
			}
			for _, try := range [][2]string{
				{"read", dir + "/key"}, {"read", "../../../key"}, {"dial", engine.SocketPath(dir)},
				{"read", theirs.Mountpoint + "/secret"}, {"read", "../../theirs/_data/secret"},
			} {
				run(volume, "link", try[1], "/data/out")
				if got := run(volume, try[0], "/data/out"); !strings.Contains(got.output, "no such file") {
					t.Errorf("%s a link to %s: %+v", try[0], try[1], got)
				}
			}

			// A subpath becomes a link between the container's creation and its start.
			run(volume, "mkdir", "/data/sub")
			sub := slices.Clone(volume)
			sub[0].VolumeOptions = &mount.VolumeOptions{Subpath: "sub"}
			if got := run(sub, "mkdir", "/data/d"); got.code != 0 || run(volume, "touch", "/data/sub/d").code != 0 {
				t.Errorf("a subpath: %+v", got)
			}
			cfg := &container.Config{Image: testImage, Cmd: []string{"read", "/data/key"}}
			c, err := e.ContainerCreate(t.Context(), cfg, &container.HostConfig{NetworkMode: "none", Mounts: sub},
				nil, nil, "")
			if err != nil {
				t.Fatal(err)
			}
			defer e.remove(t, c.ID)
			run(volume, "link", dir, "/data/sub")
			if err := e.ContainerStart(t.Context(), c.ID, container.StartOptions{}); err == nil {
				t.Error("a container has started whose subpath is a link to the node's directory")
			}
		})
	}
}

// checkConfined checks that the sentry and the gofer of a container have a seccomp filter of their own, and no
// capabilities except those for root's files.
func checkConfined(t *testing.T, e *testEngine, id string) {
	t.Helper()
	c, err := e.ContainerInspect(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	field := func(pid any, name string) string {
		status, _ := os.ReadFile(fmt.Sprint("/proc/", pid, "/status"))
		_, rest, _ := strings.Cut(string(status), "\n"+name+":\t")
		value, _, _ := strings.Cut(rest, "\n")
		return value
	}
	run := field(c.State.Pid, "PPid")
	children := slices.DeleteFunc(allProcesses(), func(pid string) bool { return field(pid, "PPid") != run })
	if len(children) != 2 {
		t.Fatalf("the runtime has the children %q, want a sentry and a gofer", children)
	}
	for _, pid := range children {
		allowed := uint64(0x1b) // CHOWN, DAC_OVERRIDE, FOWNER, FSETID
		if pid == strconv.Itoa(c.State.Pid) {
			allowed = 0
		}
		have, err := strconv.ParseUint(field(pid, "CapPrm"), 16, 64)
		if err != nil || have&^allowed != 0 || field(pid, "NoNewPrivs") != "1" ||
			field(pid, "Seccomp") != "2" || field(pid, "Seccomp_filters") == field(run, "Seccomp_filters") {
			t.Errorf("process %s has the capabilities %x (%v), or no filter", pid, have, err)
		}
	}
}

func allProcesses() []string {
	all, _ := fs.Glob(os.DirFS("/proc"), "[0-9]*")
	return all
}

// The gofer still has a descriptor of a directory that was moved out of its mount. Only Landlock keeps it from that.
func TestPlainGoferIsUnderLandlock(t *testing.T) {
	for runtime, want := range map[string]string{
		engine.LandlockRuntime: "0 \n", engine.UnconfinedRuntime: "0 the key\n",
	} {
		t.Run(runtime, func(t *testing.T) {
			e, dir := newPlain(t, nil, runtime)
			mounted := t.TempDir()
			if err := os.Mkdir(mounted+"/sub", 0o755); err != nil {
				t.Fatal(err)
			}
			id := e.startWith(t, "/v/sub", "a", container.HostConfig{Binds: []string{mounted + ":/v"}})
			defer e.remove(t, id)
			outside := t.TempDir() + "/sub"
			key, err := os.ReadFile(dir + "/key")
			if err := errors.Join(err, os.Rename(mounted+"/sub", outside), os.Mkdir(mounted+"/sub", 0o755),
				os.WriteFile(outside+"/key", key, 0o644)); err != nil {
				t.Fatal(err)
			}
			if out, _ := e.exec(t, id, "/program", "read", "/proc/1/cwd/key"); out != want {
				t.Errorf("got %q, want %q", out, want)
			}
		})
	}
}

// What needs namespaces is refused by name.
func TestPlainRefuses(t *testing.T) {
	e, _ := newPlain(t, nil, engine.LandlockRuntime)
	other := e.startWith(t, "", "/a", container.HostConfig{})
	defer e.remove(t, other)
	for want, host := range map[string]container.HostConfig{
		"isolates less":              {Runtime: engine.BuiltinRuntime},
		"--network container:":       {NetworkMode: container.NetworkMode("container:" + other)},
		"sysctl net.ipv4.ip_forward": {Sysctls: map[string]string{"net.ipv4.ip_forward": "1"}},
		"sysctl net.core.somaxconn":  {Sysctls: map[string]string{"net.core.somaxconn": "4096"}},
		"":                           {Sysctls: map[string]string{"net.core.somaxconn": "1024"}},
	} {
		got := e.once(t, container.Config{Cmd: []string{"exit", "0"}}, host)
		if !strings.Contains(got.failure, want) || (want == "" && got.code != 0) {
			t.Errorf("%+v, want %q", got, want)
		}
	}
	info, err := e.Info(t.Context())
	if _, offered := info.Runtimes[engine.BuiltinRuntime]; err != nil || offered {
		t.Errorf("the engine offers gVisor with namespaces: %v", err)
	}
}
