package executor

import (
	"context"
	"slices"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/state"
)

// ForeignContainer is a container of a task, or its sandbox, that another node of the swarm created in this node's
// engine.
type ForeignContainer struct {
	ID, Name, Node string
	Running        bool
	// Service is the name of the task's service, Slot the task's slot.
	Service string
	Slot    int
	// Writes are the names of the volumes, and the host paths, that the container can write to.
	Writes []string
}

// foreign implements Executor.ForeignContainers.
func (cs *containers) foreign(ctx context.Context) ([]ForeignContainer, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	list, err := cs.engine.api.ContainerList(ctx, container.ListOptions{All: true, Filters: filters.NewArgs(
		filters.Arg("label", state.LabelSwarm+"="+cs.owner.swarmID), filters.Arg("label", state.LabelTask),
	)})
	if err != nil {
		return nil, wrap("list containers", err)
	}
	slices.SortStableFunc(list, sandboxesLast)
	var out []ForeignContainer
	for _, c := range list {
		if c.Labels[state.LabelSwarm] != cs.owner.swarmID || c.Labels[state.LabelNode] == cs.owner.nodeID {
			continue
		}
		o := ForeignContainer{
			ID:      c.ID,
			Name:    nameOf(c),
			Node:    c.Labels[state.LabelNode],
			Running: c.State == container.StateRunning || c.State == container.StatePaused,
		}
		o.Service = c.Labels["com.docker.swarm.service.name"]
		o.Slot = slotOf(c.Labels["com.docker.swarm.task.name"], o.Service)
		for _, m := range c.Mounts {
			switch {
			case !m.RW || c.Labels[state.LabelSandbox] != "":
			case m.Type == mount.TypeVolume:
				o.Writes = append(o.Writes, m.Name)
			case m.Type == mount.TypeBind:
				o.Writes = append(o.Writes, m.Source)
			}
		}
		out = append(out, o)
	}
	return out, nil
}

// removeForeign implements Executor.RemoveForeign.
func (cs *containers) removeForeign(ctx context.Context, o ForeignContainer) error {
	if err := cs.engine.api.ContainerStop(ctx, o.ID, container.StopOptions{}); err != nil && !cerrdefs.IsNotFound(err) {
		return wrap("stop container "+o.Name, err)
	}
	return cs.remove(ctx, o.ID)
}
