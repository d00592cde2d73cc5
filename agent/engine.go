package agent

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/adrg/xdg"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/docker"
)

// Engine is a container engine's description of itself.
type Engine = docker.Engine

// AskEngine asks an engine for its description.
func AskEngine(ctx context.Context, c *client.Client) (Engine, error) {
	return docker.InspectEngine(ctx, c)
}

// IsBuiltin reports whether an engine is the one in this program.
func IsBuiltin(e Engine) bool { return e.Builtin() }

// EngineClient constructs the client of the node's container engine. Without an address it uses EngineAddr.
func EngineClient(dockerHost string) (*client.Client, error) {
	dockerHost = cmp.Or(dockerHost, EngineAddr("", ""), client.DefaultDockerHost)
	engine, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation(),
		client.WithHost(dockerHost))
	if err != nil {
		return nil, fmt.Errorf("container engine: %w: check --docker-host", err)
	}
	return engine, nil
}

// EngineAddr is the address of this machine's engine if no flag gives one: DOCKER_HOST, or last, the address that was
// used before, or the first socket that answers; empty if none does. node is the address of the node's own socket,
// which users put into DOCKER_HOST for the docker command, and which is no engine.
func EngineAddr(node, last string) string {
	if env := os.Getenv(client.EnvOverrideHost); env != "" && env != node {
		return env
	}
	return cmp.Or(last, answering(engineSockets()))
}

// engineSockets are where engines listen: Docker's, the account's own, and Podman's.
func engineSockets() []string {
	return []string{
		"/var/run/docker.sock", filepath.Join(xdg.RuntimeDir, "docker.sock"),
		filepath.Join(xdg.RuntimeDir, "podman", "podman.sock"), "/run/podman/podman.sock",
	}
}

func answering(sockets []string) string {
	for _, path := range sockets {
		if conn, err := net.Dial("unix", path); err == nil {
			conn.Close()
			return "unix://" + path
		}
	}
	return ""
}

// EngineOf is the address of the engine that the node with a data directory used last; empty if it is not a member.
func EngineOf(dataDir string) string {
	m, err := loadPersistentState(dataDir)
	if err != nil {
		return ""
	}
	return m.engineAddr(dataDir)
}

// engineAddr is the address of the engine that the flags of a node with a data directory name.
func (f Flags) engineAddr(dataDir string) string {
	if f.usesBuiltin() {
		return BuiltinAddr(dataDir)
	}
	return cmp.Or(f.DockerHost, f.LastEngine)
}
