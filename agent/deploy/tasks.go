package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// maxAttempts is how often the tasks of one slot or node may fail in a row before their service counts as failed.
const maxAttempts = 3

// attempts returns how many tasks of one slot or node may end as last did before a service with this spec counts as
// failed.
func attempts(spec *swarm.ServiceSpec, last *swarm.Task) int {
	policy := pointer.Value(spec.TaskTemplate.RestartPolicy)
	limit := maxAttempts
	if n := pointer.Value(policy.MaxAttempts); n > 0 {
		limit = min(limit, int(n)+1)
	}
	switch {
	case policy.Condition == swarm.RestartPolicyConditionNone, reason.TaskErr(last).Code == reason.NeverHealthy:
		return 1
	case last.Status.State == swarm.TaskStateRejected:
		return min(limit, 2)
	}
	return limit
}

// Finished reports whether a task has done its service's work: it has completed, and is not restarted.
func Finished(spec *swarm.ServiceSpec, t *swarm.Task) bool {
	return state.Finished(spec, t.Status.State, reason.TaskMessage(t).Code)
}

// Reason is why a task has ended.
func Reason(t *swarm.Task) string { return strings.TrimSpace(cmp.Or(t.Status.Err, t.Status.Message)) }

func (t Task) isHook() bool { return t.Labels[state.LabelHook] == state.PreStartName }

func (t Task) ended() bool { return state.Terminal(t.Status.State) }

// wanted reports whether the swarm still wants the task to run, or to complete.
func (t Task) wanted() bool { return state.Rank(t.DesiredState) <= state.Rank(swarm.TaskStateComplete) }

func (t Task) runs() bool { return t.wanted() && t.Status.State == swarm.TaskStateRunning }

// isQueued reports whether the task waits until others have started.
func (t Task) isQueued() bool {
	return t.wanted() && !t.ended() && !t.NodeDown && reason.TaskMessage(&t.Task).Code == reason.Queued
}

// isOnItsWay reports whether the task's node is preparing or starting it, and nothing has gone wrong so far.
func (t Task) isOnItsWay() bool {
	isWithNode := state.Rank(t.Status.State) >= state.Rank(swarm.TaskStatePreparing) && !t.ended()
	return isWithNode && t.wanted() && t.Crashes == 0 && t.Status.Err == ""
}

// failed reports whether the task has ended through its own fault, and not with its machine.
func (t Task) failed() bool {
	isFailure := t.Status.State == swarm.TaskStateFailed || t.Status.State == swarm.TaskStateRejected
	return isFailure && reason.TaskErr(&t.Task).Code != reason.Interrupted
}

// started reports whether the task's command has been started, or may have been.
func (t Task) started() bool {
	if t.ended() {
		return t.Status.ContainerStatus != nil && t.Status.State != swarm.TaskStateRejected
	}
	return state.Rank(t.Status.State) >= state.Rank(swarm.TaskStateStarting) || t.NodeDown
}

func (t Task) unplaceable() bool {
	return t.Status.State == swarm.TaskStatePending && t.Status.Err != ""
}

// runsHook reports whether the task is a hook that is running, or is about to.
func (t Task) runsHook() bool {
	if !t.isHook() || t.ended() || t.unplaceable() {
		return false
	}
	onLiveNode := t.NodeID != "" && !t.NodeDown
	return t.wanted() || onLiveNode
}

// isNewerThan reports whether the task was created after another one. Any task is newer than nil.
func (t Task) isNewerThan(other *Task) bool {
	return other == nil || t.CreatedAt.After(other.CreatedAt)
}

// name is the task's name for users.
func (t Task) name(s *Service) string {
	switch {
	case state.IsHook(&t.Task):
		return s.Spec.Name + "." + t.Labels[state.LabelHook]
	case t.Slot != 0:
		return fmt.Sprintf("%s.%d", s.Spec.Name, t.Slot)
	}
	return s.Spec.Name + "." + t.Node
}

// doing says what a task that does not run yet is waiting for.
func (t Task) doing() string {
	isDelayed := t.Status.State == swarm.TaskStateStarting && reason.TaskMessage(&t.Task).DelaysStart()
	isPreparing := t.Status.State == swarm.TaskStatePreparing && t.Status.Message != ""
	if t.Status.Err != "" || isDelayed || isPreparing || t.isQueued() {
		return Reason(&t.Task)
	}
	return string(t.Status.State)
}

// warning returns the problem of a task that runs anyway, or "".
func (t Task) warning(s *Service) string {
	if reason.TaskErr(&t.Task).Code == reason.OtherPort {
		return "service " + s.Spec.Name + ": " + t.Status.Err
	}
	return t.Status.Err
}

// place has the tasks of one slot or node that follow their service's spec, the oldest first.
type place []Task

// places groups the service's tasks that are up to date.
func (s *Service) places() []place {
	tasks := slices.DeleteFunc(slices.Clone(s.Tasks), func(t Task) bool { return !t.UpToDate })
	slices.SortStableFunc(tasks, func(a, b Task) int {
		return cmp.Or(cmp.Compare(a.Slot, b.Slot), a.CreatedAt.Compare(b.CreatedAt))
	})
	var all []place
	index := map[state.Place]int{}
	for _, t := range tasks {
		key := state.PlaceOf(t.Slot, t.NodeID)
		if _, known := index[key]; !known {
			index[key] = len(all)
			all = append(all, nil)
		}
		all[index[key]] = append(all[index[key]], t)
	}
	return all
}

// current returns the task that stands for a place: one that runs, or else the newest.
func (p place) current() Task {
	if i := slices.IndexFunc(p, Task.runs); i >= 0 {
		return p[i]
	}
	return p[len(p)-1]
}

// lastEnded returns the newest task of a place that has ended, or nil.
func (p place) lastEnded() *Task {
	for i, t := range slices.Backward(p) {
		if t.ended() {
			return &p[i]
		}
	}
	return nil
}

// runsOutdated reports whether the place of a task has one with an earlier spec, which an update will replace.
func (s *Service) runsOutdated(of Task) bool {
	return slices.ContainsFunc(s.Tasks, func(t Task) bool {
		isOutdated := !t.UpToDate && t.wanted() && !state.IsHook(&t.Task)
		return isOutdated && state.PlaceOf(t.Slot, t.NodeID) == state.PlaceOf(of.Slot, of.NodeID)
	})
}

// placeFailure returns the last task of a place that keeps failing or has failed for good, and how many have failed
// since one ended well. While the place is still being tried, only the tasks that have ended since a time count.
func (r *run) placeFailure(s *Service, p place, since time.Time) (last *Task, times int) {
	isJob := state.ModeOf(s.Spec.Mode).Job()
	newest := p[len(p)-1]
	// An undone deploy of the same spec has left its failed task, and the scheduler has yet to begin the next update.
	isEarlierTry := newest.Since.Before(since) && s.runsOutdated(newest)
	givenUp := newest.ended() && !newest.wanted() && !isEarlierTry
	hasWorked := false
	for i, t := range p {
		if !isJob && r.endedWell(s, t) {
			last, times, hasWorked = nil, 0, true
			continue
		}
		exitedUnasked := t.Status.State == swarm.TaskStateComplete && !isJob && !Finished(&s.Spec, &t.Task)
		counts := givenUp || !t.Since.Before(since)
		if counts && (t.failed() || exitedUnasked) {
			last = &p[i]
			times++
			if !hasWorked { // Crashes reaches further back than the history, but includes quick exits with code 0
				times = max(times, t.Crashes+1)
			}
		}
	}
	if last == nil {
		return nil, 0
	}
	failedForGood := givenUp && last.ID == newest.ID
	keepsFailing := !givenUp && times >= attempts(&s.Spec, &last.Task)
	if failedForGood || keepsFailing {
		return last, times
	}
	return nil, 0
}
