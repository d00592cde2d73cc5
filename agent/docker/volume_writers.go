package docker

import (
	"context"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Permit is task.Config.Permit: a task waits while a container of Compose or of Docker's swarm writes to one of the
// volumes that it writes to. Prepare checks that, too, but a prepared task may be held for minutes.
func (e *Executor) Permit(ctx context.Context, t state.AssignedTask) error {
	if t.Task.Single() || t.Spec.ContainerSpec == nil || len(writtenVolumes(t.Spec.ContainerSpec)) == 0 {
		return nil
	}
	spec, err := (&controller{e: e, task: t}).expand(ctx)
	if err != nil {
		return err
	}
	return e.checkWriters(ctx, spec)
}

// checkWriters returns a temporary error while a container of Compose or of Docker's swarm writes to a volume that the
// spec writes to. They name volumes as a stack does, and a database's lock file does not hold between containers.
func (e *Executor) checkWriters(ctx context.Context, spec *swarm.ContainerSpec) error {
	names := writtenVolumes(spec)
	if len(names) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	running, err := e.api.ContainerList(ctx, container.ListOptions{}) // with those that are paused or restarting
	if err != nil {
		return task.Temporary(wrap("list containers", err))
	}
	for _, c := range running {
		owner, remedy := orchestratorOf(c.Labels, e.cfg.Renamed())
		i := slices.IndexFunc(c.Mounts, func(m container.MountPoint) bool {
			return m.Type == mount.TypeVolume && m.RW && slices.Contains(names, m.Name)
		})
		if owner == "" || i < 0 {
			continue
		}
		name := c.ID
		if len(c.Names) > 0 {
			name = strings.TrimPrefix(c.Names[0], "/")
		}
		return task.Temporary(reason.Errorf("waits because container %s of %s writes to volume %s: run %s, or mount "+
			"the volume read-only", reason.Private(name), reason.Private(owner), c.Mounts[i].Name,
			reason.Private(remedy)))
	}
	return nil
}

func writtenVolumes(spec *swarm.ContainerSpec) (names []string) {
	for _, m := range spec.Mounts {
		if m.Type == mount.TypeVolume && m.Source != "" && !m.ReadOnly {
			names = append(names, m.Source)
		}
	}
	return names
}

// orchestratorOf returns whether Compose or Docker's swarm runs a container on a node, and the command that ends it for
// good. Both are empty for other containers.
func orchestratorOf(labels map[string]string, node string) (owner, remedy string) {
	switch service := labels["com.docker.swarm.service.name"]; {
	case labels[state.LabelTask] != "": // tasks of meshswarm have Swarm's labels, too
	case service != "":
		return "Docker Swarm", "`docker service rm " + service + "` on a manager of that swarm"
	// The project's label is not enough: every container inherits it from an image that Compose has built.
	case labels["com.docker.compose.container-number"] != "", labels["com.docker.compose.oneoff"] != "":
		return "Compose", "`docker compose -p " + labels["com.docker.compose.project"] + " down` on node " + node
	}
	return "", ""
}
