package engine_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const testImage = "test/program:1"

// testEngine is an engine in a process of its own, which may be killed.
type testEngine struct {
	*client.Client
	dir     string
	account *syscall.Credential
	runtime []string // the machine's OCI runtime, if there is one
	process *exec.Cmd
	// subIDs: the account has a range of user IDs.
	subIDs bool
	// inherits are the engine's descriptors from 3 on.
	inherits []*os.File
}

// base has the program of the tests, and the directories of their engines. Sockets need a short path.
var base string

func TestMain(m *testing.M) {
	var err error
	if base, err = os.MkdirTemp("/tmp", "engine"); err != nil {
		log.Fatal(err)
	}
	m.Run()
	if err := os.RemoveAll(base); err != nil {
		log.Fatal(err)
	}
}

var build = sync.OnceValue(func() error {
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags", "-s -w", "-o", base+"/program", "./testdata/program")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the test's program: %w: %s", err, out)
	}
	return os.Chmod(base, 0o755)
})

// testProgram returns the path of testdata/program.
func testProgram(t *testing.T) string {
	t.Helper()
	skiptest.Lab(t)
	if err := build(); err != nil {
		t.Fatal(err)
	}
	return base + "/program"
}

// accounts are that of the tests and, if that is root, one without privileges.
func accounts() map[string]*syscall.Credential {
	all := map[string]*syscall.Credential{"own account": nil}
	if os.Getuid() == 0 {
		all["without privileges"] = &syscall.Credential{Uid: 23456, Gid: 23456}
	}
	return all
}

// suiteAccounts are the accounts for the long suites. CI leaves out root, as which its labs run the engine.
func suiteAccounts() map[string]*syscall.Credential {
	all := accounts()
	if len(all) > 1 && skiptest.Once() {
		delete(all, "own account")
	}
	return all
}

// TestEngine runs containers with each runtime, as each account.
func TestEngine(t *testing.T) {
	program := testProgram(t)
	for name, account := range suiteAccounts() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newEngine(t, program, account)
			testLimits(t, e)
			testLife(t, e)
			testCopy(t, e)
			testInitFiles(t, e)
			testFilling(t, e)
			testAttach(t, e)
			testTerminated(t, e)
			testFollow(t, e)
			if !skiptest.Once() {
				testOneShim(t, e)
			}
			if account != nil || os.Getuid() != 0 {
				testBuild(t, e)
			}
		})
	}
	// This one sets the environment, and has ended before the others go on.
	t.Run("gVisor fails", func(t *testing.T) { testGVisorFails(t, program) })
	testNative(t, program)
}

func newEngine(t *testing.T, program string, account *syscall.Credential, runtime ...string) *testEngine {
	t.Helper()
	if len(runtime) == 0 || !engine.IsPlain(runtime[0]) {
		needUserNamespaces(t, account)
	}
	dir, err := os.MkdirTemp(filepath.Dir(program), "")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	// gVisor's parts are links to the program, which an account can only make to its own files.
	data, err := os.ReadFile(program)
	if err == nil {
		// A child of another test would inherit the open file, and the program could not be executed (ETXTBSY).
		syscall.ForkLock.RLock()
		err = os.WriteFile(dir+"/program", data, 0o755)
		syscall.ForkLock.RUnlock()
	}
	if err == nil && account != nil {
		err = errors.Join(os.Chown(dir, int(account.Uid), -1), os.Chown(dir+"/program", int(account.Uid), -1))
	}
	if err != nil {
		t.Fatal(err)
	}
	host := "unix://" + engine.SocketPath(dir+"/e")
	api, err := client.NewClientWithOpts(client.WithHost(host), client.WithVersion("1.47"))
	if err != nil {
		t.Fatal(err)
	}
	e := &testEngine{Client: api, dir: dir, account: account, runtime: runtime}
	t.Cleanup(func() {
		e.stop(syscall.SIGTERM)
		_ = api.Close()
	})
	e.start(t)
	e.load(t)
	return e
}

func needUserNamespaces(t *testing.T, account *syscall.Credential) {
	t.Helper()
	cmd := exec.Command("true")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: account}
	if os.Getuid() != 0 {
		cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS
	} else if account != nil {
		cmd = exec.Command("unshare", "--user", "--map-root-user", "--mount", "true")
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: account}
	}
	if err := cmd.Run(); err != nil {
		skiptest.Lacks(t, "this machine does not let accounts make user namespaces: %v", err)
	}
}

func (e *testEngine) start(t *testing.T) {
	t.Helper()
	e.process = exec.Command(e.dir+"/program", append([]string{"engine", e.dir + "/e"}, e.runtime...)...)
	e.process.SysProcAttr = &syscall.SysProcAttr{Credential: e.account}
	if e.subIDs {
		e.process = withSubIDs(t, e.account, e.process.Args)
	}
	e.process.Stderr, e.process.ExtraFiles = os.Stderr, e.inherits
	if err := e.process.Start(); err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "the engine", func() bool {
		_, err := e.Ping(t.Context())
		return err == nil
	})
}

func (e *testEngine) stop(s syscall.Signal) {
	if e.process == nil || e.process.Process == nil {
		return // it could not be started
	}
	_ = e.process.Process.Signal(s)
	_ = e.process.Wait()
}

// load imports an image with the program, whose user 1000 has a directory for a volume.
func (e *testEngine) load(t *testing.T) {
	t.Helper()
	program, err := os.ReadFile(e.dir + "/program")
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	err = errors.Join(
		w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: "data/", Mode: 0o700, Uid: 1000, Gid: 1000}),
		w.WriteHeader(&tar.Header{Name: "program", Mode: 0o755, Size: int64(len(program))}),
	)
	if err == nil {
		_, err = w.Write(program)
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	r, err := e.ImageImport(t.Context(), image.ImportSource{Source: &b, SourceName: "-"}, testImage,
		image.ImportOptions{Changes: []string{`ENTRYPOINT ["/program"]`, "LABEL of=test"}})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if out, err := io.ReadAll(r); err != nil || bytes.Contains(out, []byte("error")) {
		t.Fatalf("import: %v: %s", err, out)
	}
}

// run starts a container with the volume "data" as user 1000, and returns its ID.
func (e *testEngine) run(t *testing.T, args ...string) string {
	t.Helper()
	health := &container.HealthConfig{Test: []string{"CMD", "/program", "exit", "0"}, Interval: time.Hour}
	c, err := e.ContainerCreate(t.Context(),
		&container.Config{Image: testImage, Cmd: args, User: "1000:1000", Healthcheck: health},
		&container.HostConfig{
			NetworkMode: "none", ReadonlyRootfs: true, Mounts: []mount.Mount{
				{Type: mount.TypeVolume, Source: "data", Target: "/data"},
				{Type: mount.TypeVolume, Source: "memory", Target: "/run/secrets", VolumeOptions: &mount.VolumeOptions{
					DriverConfig: &mount.Driver{Options: map[string]string{"type": "tmpfs"}},
				}},
			},
		}, nil, nil, "")
	if err == nil {
		err = e.ContainerStart(t.Context(), c.ID, container.StartOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	return c.ID
}

func (e *testEngine) wait(t *testing.T, id string) int64 {
	t.Helper()
	ended, failed := e.ContainerWait(t.Context(), id, container.WaitConditionNotRunning)
	select {
	case r := <-ended:
		return r.StatusCode
	case err := <-failed:
		t.Fatal(err)
	case <-time.After(time.Minute):
		t.Fatal("the container does not end")
	}
	return 0
}

func (e *testEngine) logs(t *testing.T, id string) (stdout, stderr string) {
	t.Helper()
	r, err := e.ContainerLogs(t.Context(), id, container.LogsOptions{ShowStdout: true, ShowStderr: true})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var out, errs strings.Builder
	if _, err := stdcopy.StdCopy(&out, &errs, r); err != nil {
		t.Fatal(err)
	}
	return out.String(), errs.String()
}

func (e *testEngine) exec(t *testing.T, id string, args ...string) (string, int) {
	t.Helper()
	x, err := e.ContainerExecCreate(t.Context(), id, container.ExecOptions{Cmd: args, AttachStdout: true})
	if err != nil {
		t.Fatal(err)
	}
	a, err := e.ContainerExecAttach(t.Context(), x.ID, container.ExecAttachOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	var out strings.Builder
	if _, err := stdcopy.StdCopy(&out, io.Discard, a.Reader); err != nil {
		t.Fatal(err)
	}
	i, err := e.ContainerExecInspect(t.Context(), x.ID)
	if err != nil || i.Running {
		t.Fatalf("%+v, %v", i, err)
	}
	return out.String(), i.ExitCode
}

func testLife(t *testing.T, e *testEngine) {
	e.removeStarting(t)
	short := e.run(t, "exit", "3")
	if code := e.wait(t, short); code != 3 {
		t.Errorf("exit code %d", code)
	}
	if out, errs := e.logs(t, short); out != "to standard output\n" || errs != "to standard error\n" {
		t.Errorf("logs: %q, %q", out, errs)
	}

	long := e.run(t, "write", "/data/file", "kept")
	polltest.Until(t, "the container's output", func() bool { out, _ := e.logs(t, long); return out == "written\n" })
	polltest.Until(t, "its health, before the first interval ends", func() bool {
		c, err := e.ContainerInspect(t.Context(), long)
		return err == nil && c.State.Health != nil && c.State.Health.Status == container.Healthy
	})
	if out, code := e.exec(t, long, "/program", "read", "/data/file"); out != "1000 kept\n" || code != 0 {
		t.Errorf("exec: %q, %d", out, code)
	}
	other := e.run(t, "dial", "/data/file.sock")
	e.wait(t, other)
	if out, errs := e.logs(t, other); out != "kept" {
		t.Errorf("another container at a socket in the volume: %q, %q", out, errs)
	}
	if err := e.ContainerPause(t.Context(), long); err != nil {
		t.Fatal(err)
	}
	before, err := e.ContainerInspect(t.Context(), long)
	if err != nil {
		t.Fatal(err)
	}
	e.stop(syscall.SIGKILL)
	e.start(t)
	polltest.Until(t, "the container after the engine's restart", func() bool {
		now, err := e.ContainerInspect(t.Context(), long)
		return err == nil && now.State.Running && now.State.Paused && now.State.Pid == before.State.Pid &&
			now.State.StartedAt == before.State.StartedAt
	})
	if err := e.ContainerStop(t.Context(), long, container.StopOptions{}); err != nil {
		t.Fatal(err)
	}
	if code := e.wait(t, long); code != 7 {
		t.Errorf("exit code %d", code)
	}
	if out, _ := e.logs(t, long); out != "written\nstopped\n" {
		t.Errorf("logs: %q", out)
	}
	e.removeAll(t, short, other, long)
}

// removeStarting removes containers at different moments of their start.
func (e *testEngine) removeStarting(t *testing.T) {
	t.Helper()
	for i := range 8 {
		c, err := e.ContainerCreate(t.Context(), &container.Config{Image: testImage, Cmd: []string{"write", "/f", "x"}},
			&container.HostConfig{NetworkMode: "none"}, nil, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		started := make(chan struct{})
		go func() {
			defer close(started)
			_ = e.ContainerStart(t.Context(), c.ID, container.StartOptions{}) // it may fail, because of the removal
		}()
		polltest.Until(t, "the beginning of the start", func() bool {
			now, err := e.ContainerInspect(t.Context(), c.ID)
			return err != nil || now.State.Running
		})
		begun := time.Now()
		for until := begun.Add(time.Duration(i) * 30 * time.Millisecond); time.Now().Before(until); {
			time.Sleep(time.Millisecond)
		}
		if err := e.ContainerRemove(t.Context(), c.ID, container.RemoveOptions{Force: true}); err != nil {
			t.Errorf("remove a container that is starting: %v", err)
		}
		if d := time.Since(begun); d > 30*time.Second {
			t.Errorf("the removal of a container that is starting took %v", d)
		}
		<-started
	}
}

// removeAll removes the containers, of which the last runs again, and looks for what is left.
func (e *testEngine) removeAll(t *testing.T, ids ...string) {
	t.Helper()
	if err := e.ContainerStart(t.Context(), ids[len(ids)-1], container.StartOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, id := range ids {
		if err := e.ContainerRemove(t.Context(), id, container.RemoveOptions{Force: true}); err != nil {
			t.Error(err)
		}
	}
	if l, err := e.ContainerList(t.Context(), container.ListOptions{All: true}); err != nil || len(l) != 0 {
		t.Errorf("%d containers are left, %v", len(l), err)
	}
	for _, v := range []string{"data", "memory"} {
		if err := e.VolumeRemove(t.Context(), v, false); err != nil {
			t.Error(err)
		}
	}
	if l, err := e.VolumeList(t.Context(), volume.ListOptions{Filters: filters.NewArgs()}); err != nil ||
		len(l.Volumes) != 0 {
		t.Errorf("volumes are left: %v, %v", l.Volumes, err)
	}
	for _, pattern := range []string{"c/*", "run/*.state", "run/*.sock", "volumes/*"} {
		if left, _ := filepath.Glob(filepath.Join(e.dir, "e", pattern)); len(left) > 0 {
			t.Errorf("left behind: %s", left)
		}
	}
	if left, _ := filepath.Glob("/dev/shm/*" + filepath.Base(e.dir) + "*"); len(left) > 0 {
		t.Errorf("left in memory: %s", left)
	}
	polltest.Until(t, "the end of the containers' processes", func() bool { return len(e.processes()) == 1 })
}

// processes returns the processes of the engine's program.
func (e *testEngine) processes() (ids []int) {
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range all {
		if data, err := os.ReadFile(path); err == nil && bytes.Contains(data, []byte(e.dir)) {
			id, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			ids = append(ids, id)
		}
	}
	return ids
}
