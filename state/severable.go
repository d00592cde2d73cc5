package state

import (
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

// Severable reports whether a task in state at, whose container cannot be stopped, is harmless beside its replacement
// once it is cut off from the swarm's networks. A task that was started must not write to storage that outlives it,
// because its replacement may write there, too, and must not be in a network of its node.
func Severable(at swarm.TaskState, spec *swarm.TaskSpec) bool {
	if Rank(at) < Rank(swarm.TaskStateStarting) {
		return true
	}
	if OwnNetworkOf(spec) != "" {
		return false
	}
	return spec.ContainerSpec == nil || !slices.ContainsFunc(spec.ContainerSpec.Mounts, outlivesTask)
}

// outlivesTask reports whether a task can write to a mount, and what it writes there stays after its end.
func outlivesTask(m mount.Mount) bool {
	persists := m.Type != mount.TypeTmpfs && m.Type != mount.TypeImage && m.Source != ""
	return persists && !m.ReadOnly
}
