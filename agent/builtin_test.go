package agent

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/node/config"
)

// A node stays with the engine of its last start, whoever named it, until a start names another.
func TestEngineIsKept(t *testing.T) {
	data, run := t.TempDir(), t.TempDir()
	socket := filepath.Join(run, "node.sock")
	start := func(env, flag, want string) {
		t.Helper()
		t.Setenv(client.EnvOverrideHost, env)
		d, err := newDaemon(t.Context(), config.Config{
			DataDir: data, Socket: socket, ListenAddr: "127.0.0.1:1", DockerHost: flag,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer d.engine.Close()
		if got := d.engine.DaemonHost(); got != want {
			t.Errorf("with DOCKER_HOST=%s and --docker-host %q: %s, not %s", env, flag, got, want)
		}
		var m config.Stored
		m.Remember(d.cfg)
		if err := m.Save(data); err != nil {
			t.Fatal(err)
		}
		if got := config.EngineOf(data); got != want {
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

// The path of the built-in engine's directory may be too long for the sockets in it.
func TestBuiltinInLongPath(t *testing.T) {
	_, err := newBuiltin("/"+strings.Repeat("a", maxEngineDir), "", "", nil, nil)
	if err == nil || !strings.Contains(err.Error(), "shorter --data-dir") {
		t.Error(err)
	}
}
