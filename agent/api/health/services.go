package health

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// recent is how long a task's failure is worth a warning after the task has been replaced.
	recent = 10 * time.Minute
	// rolledBack is how long an automatic rollback is worth a warning, unless the service is updated again.
	rolledBack = time.Hour
	// slowStart is how long a task may take to start before that is worth a warning.
	slowStart = 5 * time.Minute
	// slowAnswer replaces slowStart for a task whose container has started, and whose message says what it waits for.
	slowAnswer = time.Minute
	// longRun is after how long a task counts as a server, whose end is a problem whatever its exit code is.
	longRun = 10 * time.Minute
)

// tally is what a service's tasks say about it.
type tally struct {
	// waiting is a task that finds no node. starting is the oldest task that is still starting. failed is the last task
	// that failed.
	waiting, starting, failed *swarm.Task
	// failures counts the tasks that failed recently.
	failures int
	// unreplaced is the last task that failed and has no successor that runs or has completed.
	unreplaced *swarm.Task
	// ended has not failed, but should run and has no successor. interrupted was stopped with its machine or engine,
	// recently. troubled runs, and has an error: for example, a node does not serve its port.
	ended, interrupted, troubled *swarm.Task
	// repeats counts the short tasks that have succeeded lately, and were restarted for want of a restart policy.
	repeats int
	// finished counts the places whose last task has done its work, as a migration's has.
	finished uint64
	// resting has exited with code 0, and its successor does not run yet.
	resting *swarm.Task
	// stopping still runs, although it has been told to stop.
	stopping *swarm.Task
	// unreachable should run on a node that is down.
	unreachable *swarm.Task
}

// byAge orders tasks, the oldest first. The index comes first, because clocks may go back.
func byAge(a, b *swarm.Task) int {
	return cmp.Or(cmp.Compare(a.Version.Index, b.Version.Index), a.CreatedAt.Compare(b.CreatedAt))
}

// count tallies a service's tasks. missing says that fewer tasks run than desired.
func count(tasks []*swarm.Task, missing bool, now time.Time) (c tally) {
	tasks = slices.SortedStableFunc(slices.Values(tasks), byAge)
	seen, worked := map[state.Place]bool{}, map[state.Place]bool{} // by the newer tasks
	for _, t := range slices.Backward(tasks) {
		p := state.PlaceOf(t.Slot, t.NodeID)
		last := !seen[p]
		fresh := now.Sub(t.Status.Timestamp) < recent
		seen[p] = !last || t.DesiredState != swarm.TaskStateRemove
		switch st := t.Status; {
		case t.DesiredState == swarm.TaskStateRemove:
		case isUnreachable(t):
			c.unreachable = t
		case st.State == swarm.TaskStateRunning:
			worked[p] = true
			if st.Err != "" && t.DesiredState == swarm.TaskStateRunning {
				c.troubled = t
			}
			if t.DesiredState == swarm.TaskStateShutdown {
				c.stopping = t
			}
		case st.State == swarm.TaskStateComplete:
			if !last && !worked[p] {
				c.resting = t
			}
			worked[p] = true
			if last && !lasting(t) {
				c.finished++
			}
			if last && t.DesiredState == swarm.TaskStateShutdown && lasting(t) {
				c.ended = t
			} else if fresh && !last && looksLikeOneOff(t) {
				c.repeats++
			}
		case reason.TaskErr(t).Code == reason.Interrupted:
			worked[p] = true
			if last && missing {
				c.ended = t
			} else if fresh {
				c.interrupted = later(c.interrupted, t)
			}
		case st.State == swarm.TaskStateFailed, st.State == swarm.TaskStateRejected:
			if missing && !reflect.DeepEqual(t.Spec, tasks[len(tasks)-1].Spec) {
				continue // the spec has been changed since, so this is not why tasks are missing now
			}
			c.failed = later(c.failed, t)
			if fresh {
				c.failures++
			}
			if !worked[p] {
				c.unreplaced = later(c.unreplaced, t)
			}
		case state.Terminal(st.State):
			worked[p] = worked[p] || st.ContainerStatus != nil
		case t.DesiredState == swarm.TaskStateShutdown:
		case st.Err != "" && (st.State == swarm.TaskStatePending || t.NodeID == ""):
			c.waiting = t
		default:
			c.starting = t
		}
	}
	return c
}

// FinishedReplicas returns how many of the replicas that a service lacks have done their work, and so are not missed.
// tasks may include those of other services. Only the status of a replicated service counts these as desired.
func FinishedReplicas(s *swarm.Service, tasks []swarm.Task) uint64 {
	status := cmp.Or(s.ServiceStatus, &swarm.ServiceStatus{})
	if s.Spec.Mode.Replicated == nil || status.RunningTasks >= status.DesiredTasks {
		return 0
	}

	var replicas []*swarm.Task
	for i := range tasks {
		if t := &tasks[i]; t.ServiceID == s.ID && !state.IsHook(t) {
			replicas = append(replicas, t)
		}
	}
	return min(count(replicas, true, time.Time{}).finished, status.DesiredTasks-status.RunningTasks)
}

// lasting reports whether a task that has completed was meant to go on: it is no job's, and its policy restarts it
// after a success, or it has run for longer than a one-off command does.
func lasting(t *swarm.Task) bool {
	if t.JobIteration != nil {
		return false
	}
	when := cmp.Or(t.Spec.RestartPolicy, &swarm.RestartPolicy{}).Condition
	mayEnd := when == swarm.RestartPolicyConditionNone || when == swarm.RestartPolicyConditionOnFailure ||
		reason.TaskMessage(t).Code == reason.RanOnce
	return !mayEnd || t.Status.Timestamp.Sub(t.CreatedAt) > longRun
}

// looksLikeOneOff reports whether a task that has completed ran as briefly as a one-off command, although it belongs
// to no job and has the default restart policy.
func looksLikeOneOff(t *swarm.Task) bool {
	return t.Spec.RestartPolicy == nil && t.JobIteration == nil && t.Status.Timestamp.Sub(t.CreatedAt) < longRun
}

// later returns the task whose status is newer. a may be nil.
func later(a, b *swarm.Task) *swarm.Task {
	if a == nil || b.Status.Timestamp.After(a.Status.Timestamp) {
		return b
	}
	return a
}

// isUnreachable reports whether a task should run on a node that is down.
func isUnreachable(t *swarm.Task) bool { return reason.TaskMessage(t).Code == reason.Unreachable }

func taskText(t *swarm.Task) string {
	return strings.TrimPrefix(cmp.Or(t.Status.Err, t.Status.Message), "task: ")
}

// serviceProblems returns the problems of a service. tasks are the service's own, including those that have ended.
func serviceProblems(all *Swarm, s *swarm.Service, tasks []*swarm.Task, now time.Time) []Problem {
	var found []Problem
	moves := followsMove(s.Spec.Name, all.Stats.VolumeSets) // its task waits for that
	status := cmp.Or(s.ServiceStatus, &swarm.ServiceStatus{})
	replicas := slices.DeleteFunc(slices.Clone(tasks), func(t *swarm.Task) bool {
		return state.IsHook(t) || ofEarlierRun(s, t)
	})
	c := count(replicas, status.RunningTasks < status.DesiredTasks, now)
	if moves && c.waiting != nil && now.Sub(c.waiting.CreatedAt) < slowStart {
		c.starting, c.waiting = c.waiting, nil
	}
	var own Problem
	switch vanished := awaitsVanished(tasks); {
	case vanished != nil:
		own = vanishedProblem(s, vanished)
	case state.Scheduled(&s.Spec):
		own = runProblem(all.Runs[s.ID], c, now)
		own.Code = CodeCronRun
	case len(replicas) > 0 || len(tasks) == 0: // otherwise the update says why there are none
		own = taskProblem(s, c, now)
		own.Code = cmp.Or(own.Code, CodeTasksMissing)
		own.outline = reason.Shown(reason.Sprintf("%s: %s", runsText(s), reason.Foreign(own.Text)))
	}
	rollback := all.Stats.Reasons.Of(all.Stats.Rollbacks[s.ID])
	for _, p := range append([]Problem{
		own, runningProblem(c),
		withCause(updateProblem(s, rollback.String(), now), s, rollback, tasks, all.Stats.FailedDeploys...),
		preStopProblem(tasks, now), lostHookProblem(s, tasks), addressProblem(s, now),
	}, leftOutProblems(s)...) {
		if p.Severity != "" {
			p.Kind, p.ID, p.Name = KindService, s.ID, s.Spec.Name
			p.Command = "meshswarm " + p.Command + " " + s.Spec.Name
			found = append(found, p)
		}
	}
	return found
}

// ofEarlierRun reports whether a task is history of a job that a user has run again.
func ofEarlierRun(s *swarm.Service, t *swarm.Task) bool {
	if s.JobStatus == nil || t.JobIteration == nil || state.Scheduled(&s.Spec) {
		return false
	}
	return t.JobIteration.Index != s.JobStatus.JobIteration.Index
}

func runsText(s *swarm.Service) string {
	status := cmp.Or(s.ServiceStatus, &swarm.ServiceStatus{})
	return fmt.Sprintf("runs %d of %d tasks", status.RunningTasks, status.DesiredTasks)
}

// taskProblem returns the most urgent problem with a service's tasks, or a Problem without a severity if there is none.
// Its Command is only the middle part: the caller adds "meshswarm" and the service's name.
func taskProblem(s *swarm.Service, c tally, now time.Time) Problem {
	status := cmp.Or(s.ServiceStatus, &swarm.ServiceStatus{})
	runs := runsText(s)
	missing := status.RunningTasks < status.DesiredTasks
	isHeld := c.starting != nil && c.starting.DesiredState == swarm.TaskStateReady
	isResting := isHeld && c.resting != nil && state.MayExit(&s.Spec)
	const ps = "service ps --no-trunc"
	switch {
	case missing && c.waiting != nil:
		return Problem{Severity: Error, Text: because(runs, whyWaiting(s, c.waiting)), Command: "service explain"}
	case missing && c.unreplaced != nil:
		return Problem{Severity: Error, Text: because(runs, taskText(c.unreplaced)), Command: explains(c.unreplaced)}
	case missing && c.unreachable != nil && c.starting == nil:
		return Problem{Severity: Error, Text: runs + ": one is " + taskText(c.unreachable), Command: ps}
	case c.ended != nil && (missing || s.Spec.Mode.Global != nil):
		return Problem{Severity: Error, Command: "service update --force", Text: runs + ": " +
			cmp.Or(c.ended.Status.Err, "a task exited with code 0") + ", and the restart policy does not replace it"}
	case missing && c.repeats > 1 && c.starting != nil:
		return Problem{Severity: Warning, Command: ps,
			Text: "keeps exiting with code 0 and being restarted; " + state.OneShotRemedy}
	case missing && c.resting != nil && isHeld && keepsCrashing(c.starting):
		return Problem{Severity: Warning, Command: "service logs --tail 50",
			Text: runs + ": one exits with code 0 soon after each start, and has " + taskText(c.starting)}
	case missing && isResting && c.failures == 0:
		return Problem{Severity: Info, Command: ps, Text: runs + ": one has exited with code 0, and is restarted"}
	case missing && c.starting != nil && reason.TaskMessage(c.starting).Code == reason.NotHealthyYet:
		return Problem{Severity: Warning, Command: ps, Text: runs + ": one " + c.starting.Status.Message}
	case c.waiting != nil && s.Spec.Labels[devices.Label] != "":
		return Problem{Severity: Warning, Command: "service explain",
			Text: because(runs+", and a new one cannot start", whyWaiting(s, c.waiting))}
	case c.starting != nil && isSilent(c.starting, now):
		return Problem{Severity: Warning, Command: "service logs --tail 50",
			Text: runs + ", and a new one " + c.starting.Status.Message}
	case missing && c.failures == 0 && c.awaitsOldTask(now):
		return Problem{Severity: Info, Command: "service explain",
			Text: runs + ": a new one waits for the old one to finish its work"}
	case missing && c.starting != nil && startingFor(c.starting, now) > slowStart:
		return Problem{Severity: Warning, Command: ps,
			Text: fmt.Sprintf("%s: one has been %s for more than %.0f minutes", runs, c.starting.Status.State,
				slowStart.Minutes())}
	case c.failures > 0 && status.DesiredTasks > 0:
		times := "a task has failed"
		if c.failures > 1 {
			times = fmt.Sprintf("%d tasks have failed", c.failures)
		}
		return Problem{Severity: Warning, Command: explains(c.failed), Code: CodeTaskFailed,
			Text: because(fmt.Sprintf("%s, but %s in the last %.0f minutes", runs, times, recent.Minutes()),
				taskText(c.failed))}
	case missing && c.starting != nil:
		return Problem{Severity: Info, Text: runs + ": the others are starting", Command: ps}
	case missing && status.RunningTasks+status.CompletedTasks < status.DesiredTasks:
		return Problem{Severity: Warning, Text: runs, Command: "service explain"}
	case c.interrupted != nil && status.DesiredTasks > 0:
		text := because(runs+", and one was replaced", taskText(c.interrupted))
		return Problem{Severity: Info, Text: text, Command: ps, Code: CodeTaskFailed}
	}
	return Problem{}
}

// keepsCrashing reports whether a task waits because those before it have crashed. A service with a long restart delay
// is meant to run briefly now and then.
func keepsCrashing(t *swarm.Task) bool {
	policy := cmp.Or(t.Spec.RestartPolicy, &swarm.RestartPolicy{})
	isPeriodic := policy.Delay != nil && *policy.Delay > state.DefaultRestartDelay
	return !isPeriodic && reason.TaskErr(t).Code == reason.KeepsCrashing
}

// startingFor returns for how long a task that does not run yet has been in its state. A wait for other tasks is no
// sign of trouble, because it is bounded.
func startingFor(t *swarm.Task, now time.Time) time.Duration {
	if reason.TaskMessage(t).Code == reason.Queued {
		return 0
	}
	return min(now.Sub(t.CreatedAt), now.Sub(t.Status.Timestamp))
}

// isSilent reports whether a task has been started a while ago, and still does not serve its site.
func isSilent(t *swarm.Task, now time.Time) bool {
	isLate := startingFor(t, now) > slowAnswer
	return t.Status.State == swarm.TaskStateStarting && reason.TaskMessage(t).DelaysStart() && isLate
}

// runningProblem is like taskProblem, for tasks that run.
func runningProblem(c tally) Problem {
	if c.troubled == nil {
		return Problem{}
	}
	return Problem{Severity: Warning, Text: because("runs, but has problems", taskText(c.troubled)),
		Command: "service ps --no-trunc", Topic: "running", Code: CodeTaskTrouble}
}

// explains returns the command that says why a task has failed: its log, if its program has run.
func explains(t *swarm.Task) string {
	c := t.Status.ContainerStatus
	hasCrashed := t.Status.State == swarm.TaskStateFailed && c != nil && c.ExitCode != 0
	if hasCrashed || reason.TaskErr(t).Code == reason.ExitedEarly {
		return "service logs --tail 50"
	}
	return "service ps --no-trunc"
}

// updateProblem is like taskProblem, for the service's update or rollback.
func updateProblem(s *swarm.Service, rollbackCause string, now time.Time) Problem {
	u := cmp.Or(s.UpdateStatus, &swarm.UpdateStatus{})
	message := reason.UpdateMessage(s)
	p := Problem{Command: "service ps --no-trunc", Topic: "update", Code: CodeUpdate}
	switch u.State {
	case swarm.UpdateStatePaused:
		p.Severity, p.Text = Error, because("has stopped in the middle of an update", u.Message)
		if message.Code == reason.HookFailed {
			p.Text, p.Command = because("was not updated", u.Message), "service logs --tail 50"
		}
	case swarm.UpdateStateRollbackPaused:
		p.Severity, p.Text = Error, because("has stopped in the middle of a rollback", u.Message)
	case swarm.UpdateStateRollbackStarted:
		p.Severity, p.Text = Warning, because("is being rolled back", u.Message)
		p.Topic = "" // its tasks have failed
	case swarm.UpdateStateRollbackCompleted:
		const text = "was rolled back, and runs its previous version"
		switch {
		case u.CompletedAt == nil:
		case rollbackCause != "" && now.Sub(*u.CompletedAt) < rolledBack:
			p.Severity, p.Text = Warning, text+", due to "+rollbackCause
			p.Topic = topicRollback
		case now.Sub(*u.CompletedAt) < recent:
			p.Severity, p.Text = Info, text
		}
	case swarm.UpdateStateUpdating:
		p.Severity, p.Text = Info, "is being updated"
		if message.Note != "" {
			p.Text = because(p.Text, message.Note.Text())
		} else if message.Code == reason.HookRuns {
			p.Text = because(p.Text, u.Message)
		}
	}
	return p
}
