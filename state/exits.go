package state

import "github.com/meshswarm/meshswarm/state/reason"

// This file says what it means when a task's program exits with code 0. The task's node decides, and records the
// result in the task's last status, so the leader and all clients agree.

// LabelMayFinish, whose only value is "true", is on a service whose Compose file does not say whether it is restarted.
// Its task is not restarted after code 0, unless it turns out to be a server (Task.Served).
const LabelMayFinish = "meshswarm-stack.may-finish"

// MayFinish reports whether an exit with code 0 would end the task's work for good, by LabelMayFinish.
func (t *AssignedTask) MayFinish() bool {
	if t.ServiceLabels[LabelMayFinish] != "true" || t.Spec.RestartPolicy != nil || !t.Task.IsReplica() {
		return false
	}

	hasClients := t.ServiceLabels[LabelWeb] != "" || len(portsOf(t.EndpointSpec)) > 0
	return !hasClients && !t.Task.Served
}

// IsReplica reports whether the task is neither a job's, nor a hook, nor a one-off command.
func (t *Task) IsReplica() bool { return !t.Hook && t.Iteration == 0 && !t.Single() }

// RanOnce reports whether the task has exited with code 0 while it was one that MayFinish.
func (t *Task) RanOnce() bool { return t.StatusMessage().Code == reason.RanOnce }
