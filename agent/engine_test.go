package agent

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/docker/client"
)

func listen(t *testing.T, path string) string {
	t.Helper()
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return path
}

// The first socket at which something answers is the engine's, not one that an engine left behind.
func TestAnswering(t *testing.T) {
	dir := t.TempDir()
	dead := filepath.Join(dir, "dead.sock")
	if err := os.WriteFile(dead, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	podman := listen(t, filepath.Join(dir, "podman.sock"))
	if got := answering([]string{filepath.Join(dir, "none.sock"), dead, podman, listen(t, filepath.Join(dir, "other.sock"))}); got != "unix://"+podman {
		t.Errorf("found %q", got)
	}
	if got := answering([]string{dead}); got != "" {
		t.Errorf("found %q", got)
	}
}

// A node stays with the engine of its last start, whoever named it, until a start names another.
func TestEngineIsKept(t *testing.T) {
	data, run := t.TempDir(), t.TempDir()
	socket := filepath.Join(run, "node.sock")
	start := func(env, flag, want string) {
		t.Helper()
		t.Setenv(client.EnvOverrideHost, env)
		h, err := newDaemon(Config{DataDir: data, Socket: socket, Flags: Flags{ListenAddr: "127.0.0.1:1", DockerHost: flag}})
		if err != nil {
			t.Fatal(err)
		}
		defer h.engine.Close()
		if got := h.engine.DaemonHost(); got != want {
			t.Errorf("with DOCKER_HOST=%s and --docker-host %q: %s, not %s", env, flag, got, want)
		}
		var m persistentState
		m.remember(h.cfg)
		if err := m.save(data); err != nil {
			t.Fatal(err)
		}
		if got := EngineOf(data); got != want {
			t.Errorf("%s is kept, not %s", got, want)
		}
	}
	start("unix:///rootless.sock", "", "unix:///rootless.sock")
	start("", "", "unix:///rootless.sock")
	start("unix://"+socket, "", "unix:///rootless.sock") // for the docker command
	start("unix:///other.sock", "", "unix:///other.sock")
	start("", "unix:///named.sock", "unix:///named.sock")
	start("unix:///other.sock", "", "unix:///named.sock")
}

// A node that has run on the built-in engine stays with it until a start says otherwise.
func TestRuntimeIsKept(t *testing.T) {
	const socket = "/there/node.sock"
	c := Config{DataDir: t.TempDir(), Socket: socket}
	start := func(env string, now Flags, want string) {
		t.Helper()
		t.Setenv(client.EnvOverrideHost, env)
		c.Flags = now.or(c.Flags)
		if err := c.chooseEngine(now); err != nil {
			t.Fatal(err)
		}
		if got := c.engineAddr(c.DataDir); got != want {
			t.Errorf("with DOCKER_HOST=%s and %+v: %s, not %s", env, now, got, want)
		}
	}
	own := BuiltinAddr(c.DataDir)
	start("unix:///other.sock", Flags{}, "unix:///other.sock")
	start("unix:///other.sock", Flags{Runtime: RuntimeBuiltin}, own)
	start("", Flags{}, own)
	start("unix:///other.sock", Flags{Runtime: RuntimeAuto}, own)
	start("unix:///other.sock", Flags{Runtime: RuntimeDocker}, "unix:///other.sock")
	start("", Flags{Runtime: RuntimeBuiltin}, own)
	start("", Flags{DockerHost: "unix:///named.sock"}, "unix:///named.sock")
	start("", Flags{Runtime: RuntimeBuiltin}, own)
	if err := c.chooseEngine(Flags{Runtime: RuntimeBuiltin, DockerHost: "unix:///named.sock"}); err == nil {
		t.Error("two engines are accepted")
	}
	if err := c.chooseEngine(Flags{DockerHost: "unix:///named.sock", OCIRuntime: "crun"}); err == nil {
		t.Error("an OCI runtime for another engine is accepted")
	}
}

// The path of the built-in engine's folder may be too long for the sockets in it.
func TestBuiltinInLongPath(t *testing.T) {
	_, err := newBuiltin("/"+strings.Repeat("a", maxEngineDir), "", "", nil)
	if err == nil || !strings.Contains(err.Error(), "shorter --data-dir") {
		t.Error(err)
	}
}
