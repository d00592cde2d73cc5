package service

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// NoteEngineSocket prints a note if a service mounts the engine's socket, as the stack files of Traefik, Portainer and
// Swarmpit do. The engine behind it is in no swarm; the swarm's API is on the node's own socket. That socket has to be
// mounted with its folder, because a socket that is mounted directly is lost when the node restarts.
func NoteEngineSocket(p *command.Program, spec *swarm.ServiceSpec) {
	socket, unix := strings.CutPrefix(p.Address(), "unix://")
	if !unix {
		socket = "/run/meshswarm/meshswarm.sock"
	}
	why := ""
	for _, m := range command.ValueOf(spec.TaskTemplate.ContainerSpec).Mounts {
		switch name := filepath.Base(m.Source); {
		case m.Type != mount.TypeBind:
		case name == "docker.sock" || name == "podman.sock":
			why = "the engine's socket, which does not have the swarm's API:"
		case name == filepath.Base(socket) || name == "meshswarm.sock":
			why, socket = "a socket that it loses when the node restarts, because the node creates a new one:", m.Source
		}
		if why != "" {
			name := "the service"
			if spec.Name != "" {
				name = "service " + spec.Name
			}
			fmt.Fprintf(p.Err, "note: %s gets %s mount the folder %s instead, and have the program use unix://%s\n",
				name, why, filepath.Dir(socket), socket)
			return
		}
	}
}
