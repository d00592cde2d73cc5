package state

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

// The errors of a task whose container the node has not stopped itself. Its node reports it as shut down, which every
// leader replaces without counting an attempt.
const (
	WhyRebooted    = "its machine restarted"
	WhyInterrupted = "it was stopped with its machine or its container engine"
)

// Interrupted reports whether the task has ended together with its machine or its engine.
func (t *Task) Interrupted() bool {
	return t.Status.State == swarm.TaskStateShutdown && t.StatusErr().Code == reason.Interrupted
}
