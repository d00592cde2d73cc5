package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

const (
	// SideBySide says how to start a node beside Docker's swarm. It avoids 2378, which is the port for users.
	SideBySide = "both can run side by side: start the node with --listen-addr 0.0.0.0:2387 --data-path-port 4790"
	// KeepDockerSwarm warns of the obvious way to free the ports.
	KeepDockerSwarm = "Do not run `docker swarm leave` yet: the last manager drops the swarm's secrets, and Docker " +
		"cannot export them. " + seeMoving
	seeMoving = "See docs/reference/migration.md"

	// ownPlatform is the platform's name in the version that a node reports.
	ownPlatform    = "meshswarm"
	composeProject = "com.docker.compose.project"
	// neighboursTimeout keeps a slow engine from delaying `up` for a hint.
	neighboursTimeout = 3 * time.Second
)

// Neighbours is what Docker Swarm and Compose run on an engine.
type Neighbours struct {
	// ports has the ports of Docker's swarm on this machine, such as "UDP 4789". It is empty outside a swarm.
	ports []string
	// projects has the sorted names of the Compose projects with a running container.
	projects []string
}

// FindNeighbours asks the engine at an address. The result only serves hints, so it is empty after an error.
func FindNeighbours(ctx context.Context, host string) (n Neighbours) {
	if host == "" || host == config.RuntimeBuiltin {
		return n
	}
	engine, err := config.EngineClient(host)
	if err != nil {
		return n
	}
	defer engine.Close()
	ctx, cancel := context.WithTimeout(ctx, neighboursTimeout)
	defer cancel()
	version, err := engine.ServerVersion(ctx)
	if err == nil && version.Platform.Name == ownPlatform {
		return n // DOCKER_HOST names a node, whose swarm is not Docker's
	}
	info, err := engine.Info(ctx)
	if err != nil {
		return n
	}
	n.ports = swarmPorts(info.Swarm)
	running, _ := engine.ContainerList(ctx,
		container.ListOptions{Filters: filters.NewArgs(filters.Arg("label", composeProject))})
	for _, c := range running {
		// The project's label is not enough: every container inherits it from an image that Compose has built.
		if c.Labels["com.docker.compose.container-number"] != "" {
			n.projects = append(n.projects, c.Labels[composeProject])
		}
	}
	slices.Sort(n.projects)
	n.projects = slices.Compact(n.projects)
	return n
}

// swarmPorts assumes the defaults where an engine does not know its ports: on a worker, and on a locked manager.
func swarmPorts(s swarm.Info) []string {
	if s.LocalNodeState == "" || s.LocalNodeState == swarm.LocalNodeStateInactive {
		return nil
	}
	mesh := uint32(config.DefaultDataPathPort)
	if s.Cluster != nil {
		mesh = cmp.Or(s.Cluster.DataPathPort, mesh)
	}
	ports := []string{fmt.Sprint("UDP ", mesh)}
	if s.LocalNodeState == swarm.LocalNodeStateLocked {
		return append(ports, "TCP "+command.ControlPort)
	}
	for _, m := range s.RemoteManagers {
		if _, port, err := net.SplitHostPort(m.Addr); err == nil && m.NodeID == s.NodeID {
			ports = append(ports, "TCP "+port)
		}
	}
	return ports
}

// SwarmHas reports whether Docker's swarm uses a port of this machine. network is "tcp" or "udp".
func (n Neighbours) SwarmHas(network, port string) bool {
	return slices.Contains(n.ports, strings.ToUpper(network)+" "+port)
}

// SwarmNote says that the engine is a member of Docker's swarm; empty if it is not.
func (n Neighbours) SwarmNote() string {
	if len(n.ports) == 0 {
		return ""
	}
	return fmt.Sprintf("the engine is a member of Docker's swarm, which needs %s. %s",
		strings.Join(n.ports, " and "), KeepDockerSwarm)
}

// ComposeNote names the running Compose projects; empty if there are none.
func (n Neighbours) ComposeNote() string {
	if len(n.projects) == 0 {
		return ""
	}
	return fmt.Sprintf("Compose runs these projects here: %s. They keep running until you move them. %s",
		strings.Join(n.projects, ", "), seeMoving)
}

// greetNeighbours prints the notes at a node's first start.
func greetNeighbours(ctx context.Context, p *command.Program, info NodeInfo) {
	if info.Resumed {
		return
	}
	n := FindNeighbours(ctx, info.Engine)
	for _, note := range []string{n.SwarmNote(), n.ComposeNote()} {
		if note != "" {
			fmt.Fprintf(p.Err, "note: %s\n\n", note)
		}
	}
}

// blameDockerSwarm replaces the error of a start that failed because Docker's swarm has one of the node's ports.
func blameDockerSwarm(ctx context.Context, o *UpOptions, err error) error {
	var listen *net.OpError
	if !errors.Is(err, syscall.EADDRINUSE) || !errors.As(err, &listen) || listen.Addr == nil {
		return err
	}
	network := listen.Addr.Network()
	_, port, _ := net.SplitHostPort(listen.Addr.String())
	host := cmp.Or(o.DockerHost, config.EngineAddr("unix://"+o.Socket, ""))
	if !FindNeighbours(ctx, host).SwarmHas(network, port) {
		return err
	}
	return fmt.Errorf("%s %s is in use by Docker's swarm; %s\n%s", strings.ToUpper(network), port, SideBySide,
		KeepDockerSwarm)
}
