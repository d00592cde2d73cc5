package worker

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

const (
	whyEnded      = "it has ended, and only a leader replaces it"
	whyHeld       = "the leader has not ordered its start yet"
	whyRestarting = "it is about to start again"

	// allStopped is the only line of Waiting if all of the node's tasks were ordered to stop.
	allStopped = "all: the leader has stopped this node's tasks, as it does when a node shuts down"
)

// Waiting returns a line for each task that should run and does not, with its name and the reason. The reasons assume
// that the node has no leader. They are for admins, because they may quote a task's command or output.
func (w *Worker) Waiting() (lines []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var wanted, stopped int
	for _, r := range w.runners {
		t, stops := r.ordered()
		if t.Task.Single() {
			continue
		}
		if stops {
			stopped++
			continue
		}
		wanted++
		if why := r.whyNotRunningLocked(t); why != "" {
			lines = append(lines, shortName(&t.Task)+": "+strings.Join(strings.Fields(why), " "))
		}
	}
	if wanted == 0 && stopped > 0 && !w.stopping {
		return []string{allStopped}
	}
	slices.Sort(lines)
	return lines
}

// whyNotRunningLocked returns "" for a task that runs, has done its work, or is on its way to its first start.
func (r *runner) whyNotRunningLocked(t state.AssignedTask) string {
	st, _ := state.UnpackReasons(r.w.statuses[r.id])
	switch {
	case st.State == swarm.TaskStateRunning:
		return ""
	case st.State == swarm.TaskStateComplete && t.Task.DesiredState == swarm.TaskStateComplete:
		return ""
	case terminal(st.State) && r.w.contact == led:
		return whyEnded
	case terminal(st.State):
		return cmp.Or(r.waiting, "it has ended")
	case t.Task.DesiredState == swarm.TaskStateReady:
		return whyHeld
	}
	return cmp.Or(st.Err, r.waiting)
}

// shortName names a task among those of its node.
func shortName(t *state.Task) string {
	switch {
	case t.Hook:
		return t.ServiceName + "." + t.HookName()
	case t.Slot == 0:
		return t.ServiceName
	}
	return t.ServiceName + "." + strconv.Itoa(t.Slot)
}
