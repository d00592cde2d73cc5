package health

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	// recent is how long a task's failure is worth a warning after the task has been replaced.
	recent = 10 * time.Minute
	// slowStart is how long a task may take to start before that is worth a warning.
	slowStart = 5 * time.Minute
)

// tally is what a service's tasks say about it.
type tally struct {
	// waiting finds no node. starting is the oldest one that is on its way. failed is the last one that failed.
	waiting, starting, failed *swarm.Task
	// failures are the recent ones.
	failures int
	// unreplaced is the last task that failed and has no successor that runs or has completed.
	unreplaced *swarm.Task
}

// place is a slot, or the node of a global service's task.
type place struct {
	slot int
	node string
}

func placeOf(t *swarm.Task) place {
	if t.Slot != 0 {
		return place{slot: t.Slot}
	}
	return place{node: t.NodeID}
}

func count(tasks []*swarm.Task, now time.Time) (c tally) {
	worked := map[place]time.Time{} // when the last task that runs or has completed was created
	var failed []*swarm.Task
	for _, t := range tasks {
		switch t.Status.State {
		case swarm.TaskStateRunning, swarm.TaskStateComplete:
			if t.CreatedAt.After(worked[placeOf(t)]) {
				worked[placeOf(t)] = t.CreatedAt
			}
		case swarm.TaskStateFailed, swarm.TaskStateRejected:
			if t.DesiredState != swarm.TaskStateRemove {
				failed = append(failed, t)
			}
		case swarm.TaskStateShutdown, swarm.TaskStateOrphaned, swarm.TaskStateRemove:
		default:
			switch {
			case t.DesiredState == swarm.TaskStateShutdown || t.DesiredState == swarm.TaskStateRemove:
			case t.Status.Err != "" && (t.Status.State == swarm.TaskStatePending || t.NodeID == ""):
				c.waiting = t
			case c.starting == nil || t.CreatedAt.Before(c.starting.CreatedAt):
				c.starting = t
			}
		}
	}
	for _, t := range failed {
		c.failed = later(c.failed, t)
		if now.Sub(t.Status.Timestamp) < recent {
			c.failures++
		}
		if !worked[placeOf(t)].After(t.CreatedAt) {
			c.unreplaced = later(c.unreplaced, t)
		}
	}
	return c
}

// later returns the task whose status is newer. a may be nil.
func later(a, b *swarm.Task) *swarm.Task {
	if a == nil || b.Status.Timestamp.After(a.Status.Timestamp) {
		return b
	}
	return a
}

func reason(t *swarm.Task) string {
	return strings.TrimPrefix(cmp.Or(t.Status.Err, t.Status.Message), "task: ")
}

func serviceProblems(s *swarm.Service, tasks []*swarm.Task, now time.Time) []Problem {
	var found []Problem
	for _, p := range []Problem{taskProblem(s, count(tasks, now), now), withCause(updateProblem(s, now), s, tasks)} {
		if p.Severity != "" {
			p.Kind, p.ID, p.Name = KindService, s.ID, s.Spec.Name
			p.Command = "meshswarm " + p.Command + " " + s.Spec.Name
			found = append(found, p)
		}
	}
	return found
}

// taskProblem returns a problem without a severity if there is none. Its command lacks the program and the service.
func taskProblem(s *swarm.Service, c tally, now time.Time) Problem {
	status := cmp.Or(s.ServiceStatus, &swarm.ServiceStatus{})
	runs := fmt.Sprintf("runs %d of %d tasks", status.RunningTasks, status.DesiredTasks)
	missing := status.RunningTasks < status.DesiredTasks
	const ps = "service ps --no-trunc"
	switch {
	case missing && c.waiting != nil:
		return Problem{Severity: Error, Text: because(runs, reason(c.waiting)), Command: "service explain"}
	case missing && c.unreplaced != nil:
		return Problem{Severity: Error, Text: because(runs, reason(c.unreplaced)), Command: explains(c.unreplaced)}
	case missing && c.starting != nil && now.Sub(c.starting.CreatedAt) > slowStart:
		return Problem{Severity: Warning, Command: ps,
			Text: fmt.Sprintf("%s: one has been %s for more than %.0f minutes", runs, c.starting.Status.State,
				slowStart.Minutes())}
	case c.failures > 0 && status.DesiredTasks > 0:
		times := "a task has failed"
		if c.failures > 1 {
			times = fmt.Sprintf("%d tasks have failed", c.failures)
		}
		return Problem{Severity: Warning, Command: explains(c.failed),
			Text: because(fmt.Sprintf("%s, but %s in the last %.0f minutes", runs, times, recent.Minutes()),
				reason(c.failed))}
	case missing && c.starting != nil:
		return Problem{Severity: Info, Text: runs + ": the others are starting", Command: ps}
	case missing && status.RunningTasks+status.CompletedTasks < status.DesiredTasks:
		return Problem{Severity: Warning, Text: runs, Command: "service explain"}
	}
	return Problem{}
}

// explains returns the command that says why a task has failed: its log, if its program has run.
func explains(t *swarm.Task) string {
	if c := t.Status.ContainerStatus; t.Status.State == swarm.TaskStateFailed && c != nil && c.ExitCode != 0 {
		return "service logs --tail 50"
	}
	return "service ps --no-trunc"
}

// updateProblem is like taskProblem.
func updateProblem(s *swarm.Service, now time.Time) Problem {
	u := cmp.Or(s.UpdateStatus, &swarm.UpdateStatus{})
	p := Problem{Command: "service ps --no-trunc"}
	switch u.State {
	case swarm.UpdateStatePaused:
		p.Severity, p.Text = Error, because("has stopped in the middle of an update", u.Message)
	case swarm.UpdateStateRollbackPaused:
		p.Severity, p.Text = Error, because("has stopped in the middle of a rollback", u.Message)
	case swarm.UpdateStateRollbackStarted:
		p.Severity, p.Text = Warning, because("is being rolled back", u.Message)
	case swarm.UpdateStateRollbackCompleted:
		if u.CompletedAt != nil && now.Sub(*u.CompletedAt) < recent {
			p.Severity, p.Text = Info, "was rolled back, and runs its previous spec"
		}
	case swarm.UpdateStateUpdating:
		p.Severity, p.Text = Info, "is being updated"
		for _, why := range []string{state.WhyStopsFirst, state.WhyInTheWay} {
			if strings.HasSuffix(u.Message, why) {
				p.Text = because(p.Text, why)
			}
		}
	}
	return p
}
