package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/cron"
	"github.com/meshswarm/meshswarm/state/reason"
)

// runProblem is like taskProblem, for a job with a schedule. A failure is a problem until a run succeeds.
func runProblem(r state.Runs, c tally, now time.Time) Problem {
	at := func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 MST") }
	late := func(t time.Time) bool { return !t.IsZero() && now.Sub(t) > cron.Late }
	const ps = "service ps --no-trunc"
	switch {
	case r.Last.Error != "":
		p := Problem{Severity: Error, Command: ps, Text: fmt.Sprintf("failed its run of %s: %s",
			at(r.Last.Started), strings.TrimPrefix(r.Last.Error, "task: "))}
		if r.Last.ExitCode != 0 {
			p.Command = "service logs --tail 50"
		}
		return p
	case late(r.Current.Started) && c.waiting != nil:
		return Problem{Severity: Error, Command: "service explain",
			Text: because("is late for its run of "+at(r.Current.Started), taskText(c.waiting))}
	case c.starting != nil && startingFor(c.starting, now) > slowStart:
		return Problem{Severity: Warning, Command: ps, Text: fmt.Sprintf("is late for its run of %s: its task is %s",
			at(r.Current.Started), c.starting.Status.State)}
	case late(r.Next) && r.Current.Exists():
		return Problem{Severity: Warning, Command: ps,
			Text: "is late for its run of " + at(r.Next) + ": the previous run is still in progress"}
	case late(r.Next):
		return Problem{Severity: Error, Command: "service explain",
			Text: "is late for its run of " + at(r.Next) + ": the leader has not started it"}
	case !r.Skipped.IsZero() && r.Overlap:
		return Problem{Severity: Warning, Command: ps,
			Text: "has skipped its run of " + at(r.Skipped) + ": the previous run was still in progress"}
	case !r.Skipped.IsZero():
		return Problem{Severity: Warning, Command: "service run",
			Text: "has skipped its run of " + at(r.Skipped) + ": the swarm had no leader at the time"}
	}
	return Problem{}
}

// lostHookProblem is like taskProblem, for an update that waits for a hook on a node that is down.
func lostHookProblem(s *swarm.Service, tasks []*swarm.Task) Problem {
	for _, t := range tasks {
		if t.Labels[state.LabelHook] == state.PreStartName && isUnreachable(t) &&
			reason.UpdateMessage(s).Code == reason.HookRuns {
			return Problem{Severity: Warning, Command: "service ps --no-trunc", Topic: "hook", Code: CodeUpdate,
				Text: "is not updated, because its " + state.PreStartName + " is " + t.Status.Err}
		}
	}
	return Problem{}
}

// preStopProblem is like taskProblem, for a task that was stopped recently without a successful pre_stop.
func preStopProblem(tasks []*swarm.Task, now time.Time) Problem {
	for _, t := range tasks {
		if reason.TaskErr(t).Code == reason.PreStopFailed && now.Sub(t.Status.Timestamp) < recent {
			return Problem{Severity: Warning, Command: "service ps --no-trunc", Topic: "pre_stop", Code: CodePreStop,
				Text: "stopped a task even though its " + t.Status.Err}
		}
	}
	return Problem{}
}
