package executor

import (
	"context"
	"errors"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// ClusterVolumes mounts the cluster volumes of this node's tasks (csi.Node).
type ClusterVolumes interface {
	// Describe lists the node's CSI plugins.
	Describe(ctx context.Context) []swarm.NodeCSIInfo
	// Mount mounts a task's cluster volumes, and replaces their entries in spec.Mounts by bind mounts, or by devices of
	// the container. It may be called again. spec is the caller's own, with the task's mounts in their order.
	Mount(ctx context.Context, t state.AssignedTask, spec *swarm.ContainerSpec) ([]container.DeviceMapping, error)
	// TaskStopped records that no container of a task uses its volumes any more.
	TaskStopped(taskID string) error
	// Tasks lists the tasks that have volumes.
	Tasks() []string
}

// mountClusterVolumes mounts the task's cluster volumes for its container.
func (c *controller) mountClusterVolumes(
	ctx context.Context, spec *swarm.ContainerSpec,
) ([]container.DeviceMapping, error) {
	devices, err := c.clusterVolumes.Mount(ctx, c.task, spec)
	c.mounted = err == nil
	return devices, err
}

// remountClusterVolumes mounts the cluster volumes again for a container that was created before this process started.
// The machine may have rebooted since, which leaves empty directories in their place.
func (c *controller) remountClusterVolumes(ctx context.Context) error {
	if c.mounted {
		return nil
	}
	spec := *c.task.Spec.ContainerSpec
	_, err := c.mountClusterVolumes(ctx, &spec)
	return err
}

// noClusterVolumes is for an executor without cluster volumes.
type noClusterVolumes struct{}

// Describe implements ClusterVolumes.
func (noClusterVolumes) Describe(context.Context) []swarm.NodeCSIInfo { return nil }

// Mount implements ClusterVolumes.
func (noClusterVolumes) Mount(
	_ context.Context, _ state.AssignedTask, spec *swarm.ContainerSpec,
) ([]container.DeviceMapping, error) {
	if slices.ContainsFunc(spec.Mounts, func(m mount.Mount) bool { return m.Type == mount.TypeCluster }) {
		return nil, errors.New("this node has no cluster volumes")
	}
	return nil, nil
}

// TaskStopped implements ClusterVolumes.
func (noClusterVolumes) TaskStopped(string) error { return nil }

// Tasks implements ClusterVolumes.
func (noClusterVolumes) Tasks() []string { return nil }
