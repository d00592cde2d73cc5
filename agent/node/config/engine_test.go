package config

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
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
	if got := answering([]string{
		filepath.Join(dir, "none.sock"), dead, podman, listen(t, filepath.Join(dir, "other.sock")),
	}); got != "unix://"+podman {
		t.Errorf("found %q", got)
	}
	if got := answering([]string{dead}); got != "" {
		t.Errorf("found %q", got)
	}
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
		if got := c.EngineAddr(c.DataDir); got != want {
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

// A restored directory chooses its engine like a new one.
func TestRestoredDirectoryHasNotRun(t *testing.T) {
	dir := t.TempDir()
	id := secretstest.Identity(t, secretstest.Authority(t), "n1", secrets.RoleManager)
	restored := Stored{RaftMember: true}
	if err := errors.Join(restored.Save(dir), id.Save(filepath.Join(dir, datadir.Certs))); err != nil {
		t.Fatal(err)
	}
	if hasRun(dir) {
		t.Error("it counts as one with containers")
	}
	if err := os.WriteFile(filepath.Join(dir, datadir.Assignments), nil, 0o600); err != nil || !hasRun(dir) {
		t.Errorf("with assignments it counts as new: %v", err)
	}
}
