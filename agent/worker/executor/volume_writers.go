package executor

import (
	"context"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// permit implements Executor.Permit.
func (c *controller) permit(ctx context.Context) error {
	spec, err := c.expand(ctx)
	if err != nil {
		return err
	}
	return c.checkWriters(ctx, spec)
}

// checkWriters returns a temporary error while a container of Compose or of Docker's swarm writes to a volume that the
// spec writes to. They name volumes as a stack does, and a database's lock file does not hold between containers.
func (c *controller) checkWriters(ctx context.Context, spec *swarm.ContainerSpec) error {
	names := writtenVolumes(spec)
	if len(names) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	running, err := c.engine.api.ContainerList(ctx, container.ListOptions{}) // with those that are paused or restarting
	if err != nil {
		return worker.Temporary(wrap("list containers", err))
	}
	for _, other := range running {
		owner, remedy := orchestratorOf(other.Labels, c.nodeName())
		i := slices.IndexFunc(other.Mounts, func(m container.MountPoint) bool {
			return m.Type == mount.TypeVolume && m.RW && slices.Contains(names, m.Name)
		})
		if owner == "" || i < 0 {
			continue
		}
		return worker.Temporary(reason.Errorf("waits because container %s of %s writes to volume %s: run %s, or mount "+
			"the volume read-only", reason.Private(nameOf(other)), reason.Private(owner), other.Mounts[i].Name,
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

// orchestratorOf returns the name of the orchestrator that runs a container, Compose or Docker Swarm, and the command
// that removes the container for good. Both are empty for other containers.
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
