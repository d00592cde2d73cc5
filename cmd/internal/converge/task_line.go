package converge

import (
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state/reason"
)

// steps are the states through which a task's bar advances.
var steps = []swarm.TaskState{
	swarm.TaskStateNew, swarm.TaskStateAllocated, swarm.TaskStatePending, swarm.TaskStateAssigned,
	swarm.TaskStateAccepted, swarm.TaskStatePreparing, swarm.TaskStateReady, swarm.TaskStateStarting,
	swarm.TaskStateRunning, swarm.TaskStateComplete,
}

// Preparation is the progress of copying a task's image to its node, or what else it waits for; empty if the
// worker's message says no more than the state.
func Preparation(t swarm.Task) string {
	message := reason.TaskMessage(&t)
	if message.Code == reason.Queued || (t.Status.State == swarm.TaskStateStarting && message.DelaysStart()) {
		return t.Status.Message
	}
	if t.Status.State != swarm.TaskStatePreparing || t.Status.Err != "" || message.Code == reason.Step {
		return ""
	}
	return t.Status.Message
}

// taskLine is the text of a slot's line: its error, what it waits for, or its progress.
func taskLine(t swarm.Task) string {
	const width = 75
	held := t.DesiredState == swarm.TaskStateReady && t.Status.State == swarm.TaskStateReady
	if held && t.Status.Message != "" && reason.TaskMessage(&t).Code != reason.Step {
		// the message has the remaining restart delay
		return output.Ellipsis(fmt.Sprintf("%-9s %s", t.Status.State, t.Status.Message), width)
	}
	if check := failedCheck(t); check != "" {
		return output.Ellipsis(fmt.Sprintf("%-9s %s", t.Status.State, check), 2*width)
	}
	if doing := Preparation(t); doing != "" {
		return output.Ellipsis(fmt.Sprintf("%-9s %s", t.Status.State, doing), width)
	}
	if t.Status.Err != "" && t.Status.State != swarm.TaskStateRunning {
		return output.Ellipsis(strings.ReplaceAll(t.Status.Err, "\n", " "), width)
	}
	goal := swarm.TaskStateRunning
	if t.DesiredState == swarm.TaskStateComplete {
		goal = swarm.TaskStateComplete
	}
	step, last := slices.Index(steps, t.Status.State), slices.Index(steps, goal)
	if step < 0 || step > last {
		return string(t.Status.State)
	}
	return fmt.Sprintf("%-9s %s", t.Status.State, bar(step+1, last+1))
}

// failedCheck returns what a task's status says about its failing health check, or "". It leaves out the words before
// that, which would push the check's output off the line.
func failedCheck(t swarm.Task) string {
	if t.Status.State == swarm.TaskStateRunning {
		return ""
	}
	message := reason.TaskErr(&t)
	if message.Empty() && Preparation(t) != "" {
		message = reason.TaskMessage(&t)
	}
	return strings.ReplaceAll(message.Cause().String(), "\n", " ")
}

func bar(n, of int) string {
	const width = 50
	if n >= of {
		return "[" + strings.Repeat("=", width) + ">]"
	}
	full := width * n / of
	return "[" + strings.Repeat("=", full) + ">" + strings.Repeat(" ", width-full) + "]"
}
