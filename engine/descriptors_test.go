package engine_test

import (
	"os"
	"testing"
	"time"

	buildtypes "github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/container"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// A descriptor that the engine has inherited reaches no process of a container, and does not outlive the engine.
func TestNoDescriptorIsInherited(t *testing.T) {
	t.Parallel()
	names := []string{engine.NativeRuntime, "gvisor"}
	if !skiptest.Once() {
		names = append(names, engine.LandlockRuntime, "crun", "runc")
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runtime := []string{name}
			switch name {
			case "gvisor":
				runtime = nil
			case engine.LandlockRuntime:
				if err := engine.CheckPlain(name); err != nil {
					skiptest.Lacks(t, "%v", err)
				}
			case "crun", "runc":
				runtime = []string{skiptest.Program(t, name, name)}
			}
			e := newEngine(t, testProgram(t), accounts()["without privileges"], runtime...)
			r, w, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			e.inherits = []*os.File{20: w} // above those that shims and launchers replace
			e.restart(t, runtime...)
			e.inherits = nil
			_ = w.Close()

			for _, init := range []bool{false, true} {
				got := e.once(t, container.Config{Cmd: []string{"inherited"}}, container.HostConfig{Init: &init})
				if got.code != 0 {
					t.Errorf("with init %t: %+v", init, got)
				}
			}
			const step = "\n" + `RUN ["/program", "inherited"]`
			if out, err := e.build(t, "FROM "+testImage+step, buildtypes.ImageBuildOptions{}); err != nil {
				t.Errorf("a build: %v\n%s", err, out)
			}
			id, check := e.startChecked(t, "/program", "inherited")
			defer e.remove(t, id)
			if check.ExitCode != 0 {
				t.Errorf("a health check: %+v", check)
			}
			if out, code := e.exec(t, id, "/program", "inherited"); code != 0 {
				t.Errorf("exec: code %d, %s", code, out)
			}

			e.restart(t, runtime...)
			polltest.Until(t, "the end of the pipe, while the container runs", func() bool {
				pipe := []unix.PollFd{{Fd: int32(r.Fd())}}
				_, err := unix.Poll(pipe, 0)
				return err == nil && pipe[0].Revents&unix.POLLHUP != 0
			})
		})
	}
}

// startChecked starts a container with a health check, and returns its ID and the first result.
func (e *testEngine) startChecked(t *testing.T, command ...string) (id string, first *container.HealthcheckResult) {
	t.Helper()
	health := &container.HealthConfig{Test: append([]string{"CMD"}, command...), Interval: time.Hour}
	c, err := e.ContainerCreate(t.Context(),
		&container.Config{Image: testImage, Cmd: []string{"fill", "0"}, Healthcheck: health},
		&container.HostConfig{NetworkMode: "none"}, nil, nil, "")
	if err == nil {
		err = e.ContainerStart(t.Context(), c.ID, container.StartOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "a health check", func() bool {
		i, err := e.ContainerInspect(t.Context(), c.ID)
		if err == nil && i.State.Health != nil && len(i.State.Health.Log) > 0 {
			first = i.State.Health.Log[0]
		}
		return first != nil
	})
	return c.ID, first
}
