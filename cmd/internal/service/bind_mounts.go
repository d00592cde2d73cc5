package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"runtime"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// Machine describes the machine on which the command runs.
func Machine(p *command.Program) compose.Machine {
	home, _ := os.UserHomeDir()
	return compose.Machine{System: runtime.GOOS, Home: home, Remote: !strings.HasPrefix(p.Address(), "unix://")}
}

// checkMounts checks for bind mounts of this machine's own paths, which the nodes may not have. It refuses them on
// macOS and Windows, and on Linux prints a note if the swarm is remote.
func checkMounts(p *command.Program, on compose.Machine, mounts []mount.Mount) error {
	wd, _ := os.Getwd()
	for _, m := range mounts {
		note, err := on.CheckMount(m, wd)
		if err != nil {
			return fmt.Errorf("mount at %s: %w", m.Target, err)
		}
		if note != "" {
			fmt.Fprintln(p.Err, "note:", note)
		}
	}
	return nil
}

// LimitDirectoryCreation has the nodes' engines create the source directory of a bind mount only if it does not exist
// on this machine. If it exists, the service needs its content: a node without it then rejects the task, which starts
// on another node, instead of running it with an empty directory, or with a directory in place of a file or socket.
func LimitDirectoryCreation(spec *swarm.ServiceSpec) {
	mounts := pointer.Value(spec.TaskTemplate.ContainerSpec).Mounts
	for i, m := range mounts {
		if !createsSource(m) {
			continue
		}
		if _, err := os.Lstat(m.Source); errors.Is(err, fs.ErrNotExist) && !strings.HasSuffix(m.Source, ".sock") {
			continue
		}
		options := *m.BindOptions
		options.CreateMountpoint = false
		if options == (mount.BindOptions{}) {
			mounts[i].BindOptions = nil
		} else {
			mounts[i].BindOptions = &options
		}
	}
}

func createsSource(m mount.Mount) bool { return m.BindOptions != nil && m.BindOptions.CreateMountpoint }

// EngineSocketNote returns a note if a service mounts the engine's socket, as the stack files of Traefik, Portainer and
// Swarmpit do, and otherwise "". The engine behind it is in no swarm; the swarm's API is on the node's own socket. That
// socket has to be mounted with its directory, because a socket that is mounted directly is lost when the node
// restarts.
func EngineSocketNote(ctx context.Context, p *command.Program, node *client.Client, spec *swarm.ServiceSpec) string {
	socket, unix := strings.CutPrefix(p.Address(), "unix://")
	if !unix {
		socket = "/run/meshswarm/meshswarm.sock" // root's socket, unless the node names another
	}
	why := ""
	for _, m := range pointer.Value(spec.TaskTemplate.ContainerSpec).Mounts {
		switch name := path.Base(m.Source); {
		case m.Type != mount.TypeBind:
		case name == "docker.sock" || name == "podman.sock":
			why = "the engine's socket, which does not serve the swarm's API:"
			if !unix {
				found, _ := api.New(node).CheckNode(ctx, "self", state.NodeCheck{})
				socket = cmp.Or(found.Socket, socket)
			}
		case name == path.Base(socket) || name == "meshswarm.sock":
			why, socket = "a socket that it loses when the node restarts, because the node creates a new one:", m.Source
		}
		if why != "" {
			name := "the service"
			if spec.Name != "" {
				name = "service " + spec.Name
			}
			return fmt.Sprintf("%s gets %s mount the directory %s instead, and have the program use unix://%s",
				name, why, path.Dir(socket), socket)
		}
	}
	return ""
}
