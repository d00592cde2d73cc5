package sched

import (
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// oneOffResult is how long the task of a one-off command outlasts the history's limit, for its client to read.
const oneOffResult = time.Minute

// filesLease is how long a state.Task.Files outlives its last renewal.
const filesLease = 30 * time.Second

// oneOff takes one step with the task of a one-off command, which the API has created like a hook's task. The task is
// started when its client has attached, and is never replaced.
func (h *hooks) oneOff(s *serviceInfo, t *taskInfo) {
	b := h.b
	end := b.past(t.CreatedAt).Add(updateTimeout(s.service)) // for a client that never comes
	if t.DesiredState == swarm.TaskStateComplete {
		end = end.Add(t.Timeout) // its node stops it earlier
	}
	h.draft.together()
	if state.Terminal(t.Status.State) || b.displaced(t.Task) || b.isLeftAlone(t.Task) || !end.After(b.now) {
		h.draft.setDesired(t.Task, swarm.TaskStateShutdown)
		return
	}
	if t.Files && !b.informed(b.past(t.Renewed).Add(filesLease)).After(b.now) {
		h.draft.setDesired(t.Task, swarm.TaskStateRemove) // its client is gone, and the service's tasks wait for it
		return
	}
	b.wakeAt(s.id, b.now.Add(pollInterval))
	if !t.Attached || t.DesiredState != swarm.TaskStateReady || t.Status.State != swarm.TaskStateReady {
		return
	}
	c := *t.Task
	c.DesiredState = swarm.TaskStateComplete
	h.draft.put(&c)
}
