package task

import (
	"slices"
	"strconv"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi/allowlist"
	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	whyEnded = "it has ended, and only a leader replaces it"
	// allStopped stands for tasks that are not this node's any more, so that it cannot name them.
	allStopped = "all: the leader has stopped this node's tasks, as it does when a node shuts down"
)

// Waiting returns a line for each task that should run and does not, with its name and the reason. The reasons assume
// that the node has no leader. They contain no commands or output of tasks.
func (w *Worker) Waiting() (lines []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var wanted, stopped int
	for id, r := range w.runners {
		t, stops := r.ordered()
		if t.Task.Single() {
			continue
		}
		if stops {
			stopped++
			continue
		}
		wanted++
		if why := whyNotRunning(t, w.statuses[id]); why != "" {
			lines = append(lines, shortName(&t.Task)+": "+why)
		}
	}
	if wanted == 0 && stopped > 0 && !w.stopping {
		return []string{allStopped}
	}
	slices.Sort(lines)
	return lines
}

// whyNotRunning returns "" for a task that runs, is about to, or has done its work.
func whyNotRunning(t state.AssignedTask, st swarm.TaskStatus) string {
	switch {
	case st.State == swarm.TaskStateRunning:
		return ""
	case st.State == swarm.TaskStateComplete && t.Task.DesiredState == swarm.TaskStateComplete:
		return ""
	case terminal(st.State):
		return whyEnded
	case t.Task.DesiredState == swarm.TaskStateReady:
		return "the leader has not ordered its start yet"
	}
	return allowlist.Text(st.Err)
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
