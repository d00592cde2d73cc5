package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// deadline returns when a new task of the update must run. The timeout starts when nothing delays the task any more:
// after its last progress, and after the start period of its health check.
func (u *updater) deadline(s *serviceInfo, t *state.Task) time.Time {
	from := u.order.startAt(s, t)
	for _, p := range s.tasksIn(t.Place()) {
		if byAge(p, t) < 0 && !live(p) && state.Terminal(p.Status.State) {
			limit := later(t.CreatedAt, t.AppliedAt).Add(s.revisions[p.SpecVersion].stopTimeout())
			if at := endedAt(p); at.Before(limit) {
				from = later(from, u.b.past(at))
			}
		}
	}
	if t.Status.Err == "" {
		from = later(from, t.AppliedAt) // a slow pull that goes on is no failure
	}
	if t.StatusMessage().Code == reason.Queued {
		from = later(from, u.b.now)
	}
	if r := s.revisions[t.SpecVersion]; r != nil && t.Status.State == swarm.TaskStateStarting {
		if c := r.Spec.ContainerSpec; c != nil && c.Healthcheck != nil {
			from = from.Add(c.Healthcheck.StartPeriod)
		}
	}
	return u.b.informed(from.Add(updateTimeout(s.service)))
}

// resumed reports whether the service's update was paused because tasks failed, and should continue.
func resumed(s *state.Service) bool {
	if s.PausedVersion != s.SpecVersion || s.Rebalance != nil {
		return false
	}
	return s.UpdateStatus == nil || inState(s, swarm.UpdateStateUpdating)
}

// retryFailed makes a resumed update start with the failed places: those whose new task does not run are tried again
// first, so that no other task is stopped for a spec that still fails. Tasks that have just started are monitored.
func (u *updater) retryFailed(s *serviceInfo, r *rollout, c swarm.UpdateConfig) {
	check := u.assessor.specCheck(s)
	for p := range s.places {
		t := newestUpToDate(s.currentTasks(p), check)
		if _, stale := s.stale[p]; stale || t == nil || !live(t) {
			continue
		}
		if t.Status.State != swarm.TaskStateRunning {
			r.queue = append(r.queue, p)
			r.total++
		} else if at := u.b.past(runningSince(t)); at.Add(c.Monitor).After(u.b.now) {
			r.watched[t.ID] = struct{}{}
			r.ran = later(r.ran, at)
			r.total++
		}
	}
	slices.SortFunc(r.queue, comparePlaces)
}

// giveUp ends the change of a place whose new task took too long. If the old one still runs there, it stays, and the
// new one is removed. what describes the task.
func (u *updater) giveUp(s *serviceInfo, r *rollout, t *state.Task, c swarm.UpdateConfig, what reason.Message) {
	p := t.Place()
	delete(r.work, p)
	delete(r.watched, t.ID)
	u.leave(s, r, p, t)
	if message := t.StatusMessage(); message.DelaysStart() {
		what = reason.Sprintf("%s: it %s", what, message)
	} else if err := t.StatusErr(); err.Code == reason.SnapshotFailed || err.Code == reason.VolumeVanished {
		what = reason.Sprintf("%s: it %s", what, err)
	}
	what = what.With(reason.Reason{Code: reason.TaskFailed, ID: t.ID})
	if !u.failure(s, r, c, what) {
		u.delayNext(s, r, c)
	}
}

// timeoutFailure describes a task that has missed its deadline.
func timeoutFailure(s *serviceInfo, t *state.Task) reason.Message {
	return reason.Sprintf("task %s, which was not running after %s", t.ID, updateTimeout(s.service))
}

// leave ends the change of a place without success. The new task is removed if the old one still runs.
func (u *updater) leave(s *serviceInfo, r *rollout, p state.Place, t *state.Task) {
	r.givenUp[p] = struct{}{}
	u.draft.together()
	if slices.ContainsFunc(s.currentTasks(p),
		func(o *state.Task) bool { return o.ID != t.ID && o.Status.State == swarm.TaskStateRunning }) {
		u.draft.setDesired(t, swarm.TaskStateShutdown)
	}
}

// retry handles a place where the new task has failed and the old one stays until a new one runs. The restart policy
// determines whether another one is tried, while the worker continues with the next place. A new task that does not run
// in time is removed, and the old one stays.
func (u *updater) retry(s *serviceInfo, r *rollout, p state.Place) {
	until, ours := r.again[p]
	if !ours {
		return
	}
	tasks := s.currentTasks(p)
	t := newestUpToDate(tasks, u.assessor.specCheck(s))
	switch {
	case t == nil && len(tasks) > 0:
		r.givenUp[p] = struct{}{}
	case len(tasks) < 2: // there is no old task left to replace
	case t.Status.State == swarm.TaskStateRunning:
		r.ran = later(r.ran, u.b.past(runningSince(t)))
		u.draft.stopOthers(tasks, t.ID)
	case until.After(u.b.now):
		u.b.wakePlace(s.id, p, until)
		return
	default:
		u.leave(s, r, p, t)
	}
	delete(r.again, p)
}

// why returns what happened to the places that were given up.
func (r *rollout) why(s *serviceInfo) string {
	for p := range r.givenUp {
		if slices.ContainsFunc(s.tasksIn(p),
			func(t *state.Task) bool { return t.SpecVersion == r.version && endedItself(t) }) {
			return "failed or were not running"
		}
	}
	return "were not running"
}
