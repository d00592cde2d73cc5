package engine_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// eachNative runs a test with the native runtime, as each account. The engine's directory has the file "key".
func eachNative(t *testing.T, test func(t *testing.T, e *testEngine, dir string)) {
	t.Parallel()
	for name, account := range accounts() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newEngine(t, testProgram(t), account, engine.NativeRuntime)
			if err := os.WriteFile(e.dir+"/e/key", []byte("the key"), 0o644); err != nil {
				t.Fatal(err)
			}
			test(t, e, e.dir+"/e")
		})
	}
}

// A container reaches neither the node's directory, keys, socket and processes, nor another container's files, nor the
// machine's settings. The same goes for a process of `docker exec`.
func TestNativeIsolation(t *testing.T) {
	eachNative(t, func(t *testing.T, e *testEngine, dir string) {
		other, err := e.startAs(t, "", "write", "/secret", "x")
		if err != nil {
			t.Fatal(err)
		}
		defer e.remove(t, other)
		polltest.Until(t, "the other container", func() bool { out, _ := e.logs(t, other); return out == "written\n" })
		attempt := []string{"attempt", dir, strconv.Itoa(e.process.Process.Pid)}
		volume := container.HostConfig{Binds: []string{"data:/data"}} // user 1000's, where there is only one
		for _, host := range []container.HostConfig{{}, volume} {
			if got := e.once(t, container.Config{Cmd: attempt}, host); got.output != "tried\n" {
				t.Errorf("with %v: %+v", host.Binds, got)
			}
		}
		const refused = "operation not permitted\n"
		if got := e.once(t, container.Config{Cmd: []string{"crypto"}}, container.HostConfig{}); got.output != refused {
			t.Errorf("AF_ALG: %+v", got)
		}
		if out, _ := e.exec(t, other, "/program", "crypto"); out != refused {
			t.Errorf("AF_ALG in exec: %q", out)
		}
		// The attempts can succeed: here the file is the container's own.
		want := "open: /proc/1/root/secret\n"
		out, _ := e.exec(t, other, append([]string{"/program"}, attempt...)...)
		for line := range strings.Lines(out) {
			if line != "tried\n" && !strings.HasSuffix(line, "/secret\n") {
				t.Errorf("exec: %s", line)
			}
		}
		if !strings.Contains(out, want) {
			t.Errorf("exec: %q, want %q in it", out, want)
		}
	})
}

// Links in an image or a volume lead no mount, and no working directory, out of the container.
func TestNativeLinks(t *testing.T) {
	eachNative(t, func(t *testing.T, e *testEngine, dir string) {
		run := func(mounts []mount.Mount, args ...string) outcome {
			return e.once(t, container.Config{Cmd: args}, container.HostConfig{Mounts: mounts})
		}
		volume := []mount.Mount{{Type: mount.TypeVolume, Source: "shared", Target: "/v"}}
		run(volume, "link", dir, "/v/out")
		inner := append(volume, mount.Mount{Type: mount.TypeTmpfs, Target: "/v/out/made"})
		if got := run(inner, "read", "/v/out/key"); !strings.Contains(got.output, "no such file") {
			t.Errorf("a mount below a link: %+v", got)
		}
		if _, err := os.Stat(dir + "/made"); err == nil {
			t.Error("a mount point was made in the node's directory")
		}

		// The subpath becomes a link between the container's creation and its start.
		run(volume, "mkdir", "/v/sub")
		sub := []mount.Mount{
			{Type: mount.TypeVolume, Source: "shared", Target: "/s",
				VolumeOptions: &mount.VolumeOptions{Subpath: "sub"}},
		}
		if got := run(sub, "mkdir", "/s/d"); got.code != 0 || run(volume, "touch", "/v/sub/d").code != 0 {
			t.Errorf("a subpath: %+v", got)
		}
		c, err := e.ContainerCreate(t.Context(), &container.Config{Image: testImage, Cmd: []string{"read", "/s/key"}},
			&container.HostConfig{NetworkMode: "none", Mounts: sub}, nil, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		defer e.remove(t, c.ID)
		run(volume, "link", dir, "/v/sub")
		if err := e.ContainerStart(t.Context(), c.ID, container.StartOptions{}); err == nil {
			t.Error("a container has started whose subpath is a link to the node's directory")
		}

		for fd := range 10 { // CVE-2024-21626
			cfg := container.Config{Cmd: []string{"exit", "0"}, WorkingDir: "/proc/self/fd/" + strconv.Itoa(fd)}
			if got := e.once(t, cfg, container.HostConfig{}); got.code != -1 {
				t.Errorf("in %s: %+v", cfg.WorkingDir, got)
			}
		}

		for target, want := range map[string]string{"/proc": "inside", "/proc/1": "inside", "/": "root directory"} {
			e.importLink(t, "linked", "x", target)
			cfg := container.Config{Image: "linked", Cmd: []string{"/none"}}
			host := container.HostConfig{Mounts: []mount.Mount{
				{Type: mount.TypeVolume, Target: "/x", VolumeOptions: &mount.VolumeOptions{NoCopy: true}},
			}}
			if got := e.once(t, cfg, host); !strings.Contains(got.failure, want) {
				t.Errorf("a volume at a link to %s: %+v", target, got)
			}
		}
		e.importLink(t, "linked", "proc", "etc")
		got := e.once(t, container.Config{Image: "linked", Cmd: []string{"/none"}}, container.HostConfig{})
		if !strings.Contains(got.failure, "/proc is not a directory") {
			t.Errorf("an image whose /proc is a link: %+v", got)
		}
	})
}

// importLink makes an image that has only a link.
func (e *testEngine) importLink(t *testing.T, name, link, target string) {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: link, Linkname: target})
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	r, err := e.ImageImport(t.Context(), image.ImportSource{Source: &b, SourceName: "-"}, name, image.ImportOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	_, _ = io.Copy(io.Discard, r)
}

// A container that makes its launcher execute itself cannot change the node's program (CVE-2019-5736); nor can one with
// an init process.
func TestNativeProgram(t *testing.T) {
	eachNative(t, func(t *testing.T, e *testEngine, _ string) {
		self := container.Config{Entrypoint: []string{"/proc/self/exe"}, Cmd: []string{"touch", "/proc/self/exe"}}
		init := container.Config{Cmd: []string{"touch", "/proc/1/exe"}}
		for _, got := range []outcome{
			e.once(t, self, container.HostConfig{}), e.once(t, init, container.HostConfig{Init: new(true)}),
		} {
			if !strings.HasSuffix(got.output, "read-only file system\n") {
				t.Errorf("%+v", got)
			}
		}
	})
}

// No container gets less isolation than it, or its engine, has asked for.
func TestRuntimeOfContainer(t *testing.T) {
	t.Parallel()
	version := container.Config{Cmd: []string{"read", "/proc/version"}}
	machine, err := os.ReadFile("/proc/version")
	if err != nil {
		t.Fatal(err)
	}
	e := newEngine(t, testProgram(t), accounts()["without privileges"], engine.NativeRuntime)
	for runtime, inKernel := range map[string]bool{"": true, engine.NativeRuntime: true, engine.BuiltinRuntime: false} {
		got := e.once(t, version, container.HostConfig{Runtime: runtime})
		if got.code != 0 || strings.Contains(got.output, string(machine)) != inKernel {
			t.Errorf("runtime %q: %+v", runtime, got)
		}
	}
	e.restart(t)
	for _, runtime := range []string{engine.NativeRuntime, "runc"} {
		if got := e.once(t, version, container.HostConfig{Runtime: runtime}); !strings.Contains(got.failure,
			"no runtime") {
			t.Errorf("%s on an engine with gVisor: %+v", runtime, got)
		}
	}
}
