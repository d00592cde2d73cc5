package state

import (
	"regexp"
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/reason"
)

// OldLocksStatus is a key in the status of gVisor in the built-in engine's description. Its value has the IDs of the
// tasks that are exceptions to SharedLocks, separated by spaces.
const OldLocksStatus = "tasks-with-old-locks"

// maxOldLocks bounds the size of a node's description.
const maxOldLocks = 256

// SharedLocks returns the entries for a node's list of plugins which say that file locks hold between its tasks in
// gVisor. The exceptions are the tasks that still run in the gVisor of 0.3 or earlier. If those are too many to list,
// the node makes no such promise.
func SharedLocks(except []string) []swarm.PluginDescription {
	if len(except) > maxOldLocks {
		return nil
	}
	out := []swarm.PluginDescription{{Type: pluginLocks, Name: GVisor}}
	for _, id := range slices.Sorted(slices.Values(except)) {
		out = append(out, swarm.PluginDescription{Type: pluginOldLocks, Name: id})
	}
	return out
}

// PrivateLocks reports whether the file locks of a task on a node hold only inside that task, as in the gVisor of 0.3
// and earlier. The ID is empty for a task that does not exist yet.
func PrivateLocks(id string, spec *swarm.TaskSpec, d *swarm.NodeDescription) bool {
	has := func(kind, name string) bool {
		return slices.Contains(d.Engine.Plugins, swarm.PluginDescription{Type: kind, Name: name})
	}
	return InGVisor(spec, d) && (!has(pluginLocks, GVisor) || has(pluginOldLocks, id))
}

// socketPath matches sockets, and the default directories of nodes' sockets, which have no data.
var socketPath = regexp.MustCompile(`\.sock$|^(/var)?/run(/user/\d+)?/meshswarm/?$`)

// WritableMounts returns the volumes and bind mounts through which tasks can write files that other tasks may see.
func WritableMounts(spec *swarm.TaskSpec) (out []mount.Mount) {
	if spec.ContainerSpec == nil {
		return nil
	}
	for _, m := range spec.ContainerSpec.Mounts {
		if outlivesTask(m) && !(m.Type == mount.TypeBind && socketPath.MatchString(m.Source)) {
			out = append(out, m)
		}
	}
	return out
}

// TaskStopsFirst reports whether a task of the spec old, on a node, must have stopped before its replacement of the
// spec next starts, whatever the update's order: one of them writes to a mount, and has PrivateLocks.
func TaskStopsFirst(id string, old, next *swarm.TaskSpec, d *swarm.NodeDescription) bool {
	return writesWithPrivateLocks(id, old, d) || writesWithPrivateLocks("", next, d)
}

func writesWithPrivateLocks(id string, spec *swarm.TaskSpec, d *swarm.NodeDescription) bool {
	return len(WritableMounts(spec)) > 0 && PrivateLocks(id, spec, d)
}

// StopsFirst is TaskStopsFirst for a task that the node's present version has started.
func StopsFirst(old, next *swarm.TaskSpec, d *swarm.NodeDescription) bool {
	return TaskStopsFirst("", old, next, d)
}

// WhyStopsFirst tells users about TaskStopsFirst. Managers of 0.3 look for these words in the status of updates.
const WhyStopsFirst = reason.WhyFileLocks
