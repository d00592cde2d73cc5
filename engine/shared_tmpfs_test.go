package engine_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// A tmpfs volume with a size is one file system for all running containers, and ends with the last of them.
func TestSharedTmpfs(t *testing.T) {
	t.Parallel()
	program := testProgram(t)

	for name, account := range accounts() {
		t.Run(name+"/native", func(t *testing.T) {
			testSharedTmpfs(t, newEngine(t, program, account, engine.NativeRuntime))
		})
		t.Run(name+"/gVisor", func(t *testing.T) { testSharedTmpfs(t, newEngine(t, program, account)) })
	}

	t.Run("with a range", func(t *testing.T) {
		skiptest.NotInCI(t)
		skiptest.Program(t, "newuidmap", "uidmap")
		e := newEngine(t, program, nobody(t))
		e.subIDs = true
		e.restart(t, engine.NativeRuntime)
		testSharedTmpfs(t, e)
	})
}

// createLimited creates the volume "limited", which is removed with the test.
func (e *testEngine) createLimited(t *testing.T, options string) volume.Volume {
	t.Helper()
	v, err := e.VolumeCreate(t.Context(), volume.CreateOptions{
		Name:       "limited",
		DriverOpts: map[string]string{"type": "tmpfs", "device": "tmpfs", "o": options},
	})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = os.RemoveAll(filepath.Dir(v.Mountpoint)) })
	return v
}

func testSharedTmpfs(t *testing.T, e *testEngine) {
	v := e.createLimited(t, "size=3m,uid=5,gid=5,mode=700")
	host := container.HostConfig{NetworkMode: "none", Binds: []string{"limited:/v"}}
	run := func(host container.HostConfig, line string) string {
		return e.once(t, container.Config{User: "5:5", Cmd: strings.Fields(line)}, host).output
	}

	var writers []string
	for i := range 3 {
		cfg := &container.Config{Image: testImage, User: "5:5", Cmd: []string{"write", fmt.Sprint("/v/", i), "text"}}
		c, err := e.ContainerCreate(t.Context(), cfg, &host, nil, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		defer e.remove(t, c.ID)
		writers = append(writers, c.ID)
	}

	// As after a restart of the machine.
	if err := os.Remove(v.Mountpoint); err != nil {
		t.Fatal(err)
	}

	var starts sync.WaitGroup
	for _, id := range writers {
		starts.Go(func() {
			if err := e.ContainerStart(t.Context(), id, container.StartOptions{}); err != nil {
				t.Errorf("start a container beside others: %v", err)
			}
		})
	}
	starts.Wait()
	for _, id := range writers {
		polltest.Until(t, "the container's file", func() bool { out, _ := e.logs(t, id); return out == "written\n" })
	}

	stop := func(ids ...string) {
		for _, id := range ids {
			if err := e.ContainerStop(t.Context(), id, container.StopOptions{}); err != nil {
				t.Fatal(err)
			}
		}
	}
	stop(writers[:2]...)
	e.stop(syscall.SIGKILL)
	e.start(t)

	for i := range writers {
		if got := run(host, fmt.Sprint("read /v/", i)); got != "5 text\n" {
			t.Errorf("a later container reads %q from the file of container %d", got, i)
		}
	}
	if got := run(host, "dial /v/2.sock"); got != "text" {
		t.Errorf("a later container gets %q from the socket of another", got)
	}

	part := container.HostConfig{Mounts: []mount.Mount{
		{Type: mount.TypeVolume, Source: "limited", Target: "/part", VolumeOptions: &mount.VolumeOptions{Subpath: "2"}},
	}}
	if got := run(part, "read /part"); got != "5 text\n" {
		t.Errorf("a container reads %q from a subpath", got)
	}

	const size = 3 << 20
	left := size - len(writers)*os.Getpagesize()
	if got := run(host, "grow /v/large"); got != fmt.Sprintln(left) {
		t.Errorf("beside the files of others, %q bytes fit, want %d", got, left)
	}

	stop(writers[2])
	if got := run(host, "grow /v/another"); got != fmt.Sprintln(size) {
		t.Errorf("after the end of all containers, %q bytes fit, want %d", got, size)
	}
}

// Without namespaces nothing can be mounted, so a second container must not get a tmpfs of its own unnoticed.
func TestPlainTmpfsIsNotShared(t *testing.T) {
	e, _ := newPlain(t, accounts()["without privileges"], engine.LandlockRuntime)
	e.createLimited(t, "size=3m")
	host := container.HostConfig{Binds: []string{"limited:/v"}}
	grow := container.Config{Cmd: []string{"grow", "/v/large"}}

	if got := e.once(t, grow, host); got.output != fmt.Sprintln(3<<20) {
		t.Errorf("the only container fills the volume: %+v", got)
	}

	first := e.startWith(t, "", "/v/file", host)
	defer e.remove(t, first)
	if got := e.once(t, grow, host); !strings.Contains(got.failure, "cannot share a tmpfs that has a limit") {
		t.Errorf("a second container: %+v", got)
	}
}
