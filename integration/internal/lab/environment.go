package lab

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// Environment variables that choose what is tested.
const (
	EnvEngine = "MESHSWARM_TEST_ENGINE" // address of the labs' engine; default: see scripts/engine.sh
	envBinary = "MESHSWARM_TEST_BINARY" // a built meshswarm; by default Main builds bin/meshswarm
	envDevice = "MESHSWARM_TEST_DEVICE" // tun or veth: what kind of device tasks get; default what the node chooses
	// envRuntime is the --oci-runtime of labs with built-in engines; default what the node chooses.
	envRuntime = "MESHSWARM_TEST_RUNTIME"
)

// EngineHost returns the address of the engine under test. By default that is a built-in engine, which needs less than
// half of Docker's processor time. Benchmarks get Docker, with which their published results were measured.
func EngineHost(t testing.TB) string {
	t.Helper()
	if host := os.Getenv(EnvEngine); host != "" {
		return answering(t, host, "start it, or unset "+EnvEngine)
	}
	if _, measures := t.(*testing.B); measures {
		return DockerHost(t)
	}
	host := answering(t, "unix://"+sharedEngineDir()+"/node/engine/engine.sock", "`make engine` starts it")
	if err := checkSharedEngine(); err != nil {
		t.Fatalf("%v: `make engine` replaces it, and %s=%s uses it as it is", err, EnvEngine, host)
	}
	return host
}

// DockerHost returns the address of the machine's Docker, for tests that are about Docker or compare with it.
func DockerHost(t testing.TB) string {
	t.Helper()
	return answering(t, client.DefaultDockerHost, "`make setup images` prepares it")
}

// answering returns host if the engine there responds. Otherwise it skips the test with a hint, remedy, or fails it in
// strict mode.
func answering(t testing.TB, host, remedy string) string {
	t.Helper()
	skiptest.Program(t, "docker", "docker.io") // the labs use this client with every engine
	c, err := client.NewClientWithOpts(client.WithHost(host), client.WithAPIVersionNegotiation())
	if err == nil {
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err = c.Ping(ctx)
	}
	if err != nil {
		skiptest.Lacks(t, "no container engine at %s (%s): %v", host, remedy, err)
	}
	return host
}

// InstallCopy returns a copy of a program, for upgrades to replace.
func InstallCopy(t *testing.T, program string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "meshswarm")
	must(t, "install", nil, program, path)
	return path
}

// UsesBuiltin reports whether an engine is one that is built into a node.
func UsesBuiltin(t testing.TB, engine string) bool {
	t.Helper()
	out := must(t, "docker", dockerAt(engine), "version", "--format", "{{.Server.Platform.Name}}")
	return strings.Contains(out, "built-in")
}

// UsesGVisor reports whether an engine runs its containers in gVisor unless they ask for another runtime.
func UsesGVisor(t testing.TB, engine string) bool {
	t.Helper()
	info, err := Connect(t, engine).Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return info.DefaultRuntime == "runsc" || strings.HasPrefix(info.DefaultRuntime, "gvisor-")
}

// Installed runs a command that the test needs. If the command fails, it skips the test, or fails it in strict mode.
func Installed(t *testing.T, program string, args ...string) {
	t.Helper()
	if out, err := Command(program, nil, args...); err != nil {
		skiptest.Lacks(t, "%s %s: %v %s (scripts/tools.sh installs it)", program, strings.Join(args, " "), err, out)
	}
}

// AsRoot skips the test unless it runs as root. what completes the message "only root may …".
func AsRoot(t testing.TB, what string) {
	t.Helper()
	if os.Geteuid() != 0 {
		skiptest.Elsewhere(t, "only root may %s", what)
	}
}
