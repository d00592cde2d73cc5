package worker

import (
	"errors"
	"slices"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// errConflict: another task has to stop first.
var errConflict = errors.New("waits until another task has stopped")

// conflicting returns a task that has to stop before t may start: one that writes to the same files, was ordered to
// stop, and has not stopped yet. Two databases would corrupt the files that they share. The managers cannot always
// prevent that, because a node that returns gets the order to stop the old task together with the new task. Only tasks
// in the same slot of a service count. The service is compared by name, because it may have been removed and created
// again.
func (w *Worker) conflicting(t state.AssignedTask) (id string) {
	files := writables(t)
	if len(files) == 0 {
		return ""
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, r := range w.runners {
		other, stops := r.ordered()
		now := w.statuses[id].State
		if id == t.Task.ID || terminal(now) {
			continue
		}
		replaced := stops && other.Task.ServiceName == t.Task.ServiceName && other.Task.Place() == t.Task.Place()
		if !replaced {
			continue
		}
		if slices.ContainsFunc(writables(other), func(d writable) bool { return slices.Contains(files, d) }) {
			return id
		}
	}
	return ""
}

// crashWait is how long a files task waits for a task that has just started, in case that one crashes.
const crashWait = 10 * time.Second

// whyApart keeps a files task (state.Task.Files) apart from the replicas of its service, and returns why t may not
// start yet, or nothing. No replica starts while files are copied. A files task waits for the tasks of its slot that
// are stopping or have just started, because they may still overwrite the files.
func (w *Worker) whyApart(t *state.Task) reason.Message {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, r := range w.runners {
		other, stops := r.ordered()
		status := w.statuses[id]
		if other.Task.ServiceID != t.ServiceID || terminal(status.State) {
			continue
		}
		if other.Task.Files && !t.Hook {
			return reason.Public("waits until `meshswarm cp` has finished")
		}
		hasStarted := state.Rank(status.State) >= state.Rank(swarm.TaskStateStarting)
		isOfSlot := !other.Task.Hook && other.Task.Slot == t.Slot
		mayEndSoon := stops || time.Since(status.Timestamp) < crashWait
		if t.Files && isOfSlot && hasStarted && mayEndSoon {
			return reason.Sprintf("waits until task %s has stopped, which uses the same files", id)
		}
	}
	return reason.Message{}
}

// ordered returns the runner's task, and whether it was ordered to stop.
func (r *runner) ordered() (state.AssignedTask, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.order.task, r.order.stops()
}

// writable is a volume or directory that tasks on one node may share, as their specs name it.
type writable struct {
	kind   mount.Type
	source string
}

// writables lists the volumes and directories that a task writes to, and that outlive it.
func writables(t state.AssignedTask) (files []writable) {
	if t.Spec.ContainerSpec == nil {
		return nil
	}
	for _, m := range t.Spec.ContainerSpec.Mounts {
		outlivesTask := (m.Type == mount.TypeVolume || m.Type == mount.TypeBind) && m.Source != ""
		if outlivesTask && !m.ReadOnly {
			files = append(files, writable{m.Type, m.Source})
		}
	}
	for _, u := range t.Task.Volumes {
		if !u.ReadOnly {
			files = append(files, writable{mount.TypeCluster, u.ID})
		}
	}
	return files
}
