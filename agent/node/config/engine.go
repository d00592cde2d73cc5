package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"

	"github.com/adrg/xdg"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/engine"
)

// EngineClient constructs the client of the node's container engine. Without an address it uses EngineAddr.
func EngineClient(dockerHost string) (*client.Client, error) {
	dockerHost = cmp.Or(dockerHost, EngineAddr("", ""), client.DefaultDockerHost)
	var own *http.Client
	var base *http.Transport
	engine, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation(),
		client.WithHost(dockerHost), func(c *client.Client) error {
			own = c.HTTPClient()
			base, _ = own.Transport.(*http.Transport) // WithHost refuses any other
			base.Proxy = nil                          // the engine is on this machine, even at a tcp:// address
			return client.WithHTTPClient(own)(c)
		})
	if err != nil {
		return nil, fmt.Errorf("container engine: %w: check --docker-host", err)
	}
	// Wrap the transport only now: the client must find its TLS settings first.
	own.Transport = newShutdownGuard(own.Transport, base)
	if os.Getenv(client.EnvOverrideAPIVersion) == "" {
		own.Transport = &renegotiator{next: own.Transport}
	}
	return engine, nil
}

// EngineAddr returns the address of this machine's engine if no flag gives one: DOCKER_HOST, or else last, the address
// that was used before, or else the first socket that answers; empty if none does. node is the address of the node's
// own socket. DOCKER_HOST is ignored if it names that socket, as users set it for the docker command.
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

// EngineOf returns the address of the engine that the node with a data directory used last; empty if its node.json
// cannot be read.
func EngineOf(dataDir string) string {
	st, err := Load(dataDir)
	if err != nil {
		return ""
	}
	return st.EngineAddr(dataDir)
}

// EngineAddr is the address of the engine that the flags of a node with a data directory name.
func (f Flags) EngineAddr(dataDir string) string {
	if f.UsesBuiltin() {
		return BuiltinAddr(dataDir)
	}
	return cmp.Or(f.DockerHost, f.LastEngine)
}

// What Flags.Runtime may be: where the node's containers run.
const (
	RuntimeAuto    = "auto"    // on an engine that answers, else on the built-in one
	RuntimeDocker  = "docker"  // on Docker or Podman
	RuntimeBuiltin = "builtin" // on the engine in this program (engine)
)

// BuiltinAddr returns the address of the built-in engine of the node with a data directory.
func BuiltinAddr(dataDir string) string {
	return "unix://" + engine.SocketPath(filepath.Join(dataDir, datadir.Engine))
}

// chooseEngine decides where the node's containers run, and stores the result in LastEngine unless DockerHost names the
// engine. now has only the flags of this start, while c is completed by those of the last start. A node stays with its
// last engine, because its containers are there.
func (c *Config) chooseEngine(now Flags) (err error) {
	switch {
	case now.Runtime == RuntimeBuiltin && now.DockerHost != "":
		return errors.New("--runtime builtin and --docker-host exclude each other")
	case now.Runtime == RuntimeBuiltin:
		c.DockerHost = ""
	case now.DockerHost != "" && c.Runtime == RuntimeBuiltin:
		c.Runtime = RuntimeDocker
	}
	if now.OCIRuntime != "" && now.OCIRuntime != RuntimeBuiltin {
		defer func() {
			if err == nil && !c.UsesBuiltin() {
				err = errors.New("--oci-runtime is for the built-in engine, and this node uses another: add " +
					"--runtime builtin")
			}
		}()
	}
	last := c.LastEngine
	switch {
	case c.DockerHost != "":
		return nil
	case c.Runtime == RuntimeBuiltin, last == RuntimeBuiltin && c.Runtime != RuntimeDocker:
		c.LastEngine = RuntimeBuiltin
		return nil
	case last == RuntimeBuiltin:
		last = ""
	}
	c.LastEngine = EngineAddr("unix://"+c.Socket, last)
	if c.LastEngine == "" && c.Runtime != RuntimeDocker && !hasRun(c.DataDir) {
		c.LastEngine = RuntimeBuiltin
	}
	return nil
}

// hasRun reports whether a data directory belongs to a member that may have containers. That excludes a manager that
// has never had assignments, as after a restore from a backup.
func hasRun(dir string) bool {
	old, _ := Load(dir) // the caller has read it
	_, err := os.Stat(filepath.Join(dir, datadir.Assignments))
	return datadir.IsMember(dir) && (!old.RaftMember || !errors.Is(err, os.ErrNotExist))
}

// UsesBuiltin reports whether the node's containers run on the built-in engine.
func (f Flags) UsesBuiltin() bool { return f.DockerHost == "" && f.LastEngine == RuntimeBuiltin }
