package sched

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// updater replaces the tasks of a service that do not follow its spec or have to move, a few places at a time.
type updater struct {
	b         *board
	draft     *draft
	order     *startOrder
	assessor  *assessor
	ranker    *ranker
	allocator *allocator
	factory   *taskFactory
	seeder    *seeder
	stacks    *stackOrder
	log       *slog.Logger

	rollouts map[*serviceInfo]*rollout // the updates in progress
}

// endRollout forgets the service's rollout, if it has one.
func (u *updater) endRollout(s *serviceInfo) {
	delete(u.rollouts, s)
	s.updating = false
}

// watch checks whether tasks of the update have failed, in the places that have changed. It has to run before anything
// else changes those places. It reports whether a rollback has changed the service's spec.
func (u *updater) watch(s *serviceInfo, places []state.Place) bool {
	r := u.rollouts[s]
	if r == nil || r.version != s.service.SpecVersion {
		return false
	}
	c := updateConfig(s.service)
	for _, p := range places {
		for _, t := range s.tasksIn(p) {
			if _, ours := r.watched[t.ID]; !ours {
				continue
			}
			switch {
			case t.Unreachable && !state.Terminal(t.Status.State): // it may be adopted
				continue
			case !liveOrUnreachable(t): // removed by scaling, or lost with its node
			case state.Terminal(t.Status.State):
				if !u.failedEarly(s, t, c) {
					break
				}
				if u.getsAnotherTry(s, t, c) {
					r.work[p] = t.ID // no further place changes meanwhile
					r.excused[t.ID] = struct{}{}
				} else if u.failure(s, r, c, taskFailure(t.ID)) {
					return !s.updating && inState(s.service, swarm.UpdateStateRollbackStarted)
				}
			default:
				if t.Status.State == swarm.TaskStateRunning {
					r.ran = later(r.ran, u.b.past(runningSince(t)))
				}
				continue
			}
			delete(r.watched, t.ID)
		}
	}
	return false
}

// failedEarly reports whether a task of an update that has ended counts as a failure of the update: it never ran, or
// not for long. A task that has succeeded does not count if the restart policy does not restart it, because then the
// service does its work once. Neither does one that was stopped with its machine.
func (u *updater) failedEarly(s *serviceInfo, t *state.Task, c swarm.UpdateConfig) bool {
	if t.Interrupted() || s.hasRunOnce(t) {
		return false
	}
	r := s.revisions[t.SpecVersion]
	if t.Status.State == swarm.TaskStateComplete && r != nil && r.Spec.RestartPolicy != nil {
		switch r.Spec.RestartPolicy.Condition {
		case swarm.RestartPolicyConditionNone, swarm.RestartPolicyConditionOnFailure:
			return false
		}
	}
	return t.RunningAt.IsZero() || endedAt(t).Sub(t.RunningAt) <= c.Monitor
}

// runningSince returns when a running task was first known to run.
func runningSince(t *state.Task) time.Time {
	if !t.RunningAt.IsZero() {
		return t.RunningAt
	}
	return later(endedAt(t), t.CreatedAt)
}

// failure counts a failure, and acts according to the configuration. It reports whether that ended the update.
func (u *updater) failure(s *serviceInfo, r *rollout, c swarm.UpdateConfig, what reason.Message) bool {
	r.failed++
	return u.checkFailures(s, r, c, what)
}

// checkFailures ends the update if there are too many failures. Without a MaxFailureRatio the first one is too many.
func (u *updater) checkFailures(s *serviceInfo, r *rollout, c swarm.UpdateConfig, what reason.Message) bool {
	if c.FailureAction == swarm.UpdateFailureActionContinue ||
		float32(r.failed)/float32(max(r.total, 1)) <= c.MaxFailureRatio {
		return false
	}
	back := inState(s.service, swarm.UpdateStateRollbackStarted)
	if c.FailureAction == swarm.UpdateFailureActionRollback && !r.moves {
		switch {
		case back: // Swarm never rolls back a rollback
			u.pause(s, dueTo("rollback paused", what))
			return true
		case s.service.PreviousSpec != nil:
			u.rollBack(s, dueTo("update rolled back", what))
			return true
		}
		u.log.Warn("no previous spec to roll back to", "service", s.id)
	}
	u.pause(s, dueTo("update paused", what))
	return true
}

// pause ends the update until the service is updated again. No place keeps two tasks.
func (u *updater) pause(s *serviceInfo, message reason.Message) {
	for _, p := range sortedPlaces(s.stale) {
		u.choose(s, p)
	}
	to := swarm.UpdateStatePaused
	if inState(s.service, swarm.UpdateStateRollbackStarted) {
		to = swarm.UpdateStateRollbackPaused
	}
	u.endRollout(s)
	u.setStatus(s, to, message)
	u.log.Warn("update paused", "service", s.id, "err", message.String())
}

// choose reduces a place with several current tasks to one, when its change cannot continue. It keeps a running task,
// preferably an up-to-date one, or else the newest.
func (u *updater) choose(s *serviceInfo, p state.Place) {
	tasks := s.currentTasks(p)
	if len(tasks) < 2 || u.assessor.inHandOver(s, tasks) {
		return
	}
	i := slices.IndexFunc(tasks, func(t *state.Task) bool {
		return t.Status.State == swarm.TaskStateRunning && u.assessor.specCheck(s).upToDate(t)
	})
	if i < 0 {
		i = slices.IndexFunc(tasks, func(t *state.Task) bool { return t.Status.State == swarm.TaskStateRunning })
	}
	if i < 0 {
		i = len(tasks) - 1
	}
	u.draft.together()
	u.draft.stopOthers(tasks, tasks[i].ID)
}

// dueTo returns the message of an update that a failure has ended.
func dueTo(outcome string, failure reason.Message) reason.Message {
	return reason.Sprintf("%s due to %s", outcome, failure.AsCause())
}

// taskFailure describes the end of a task that fails its update.
func taskFailure(id string) reason.Message {
	m := reason.Sprintf("failure or early termination of task %s", id)
	return m.With(reason.Reason{Code: reason.TaskFailed, ID: id})
}

// rollBack restores the spec from before the update. The updater then replaces the tasks again.
func (u *updater) rollBack(s *serviceInfo, message reason.Message) {
	u.draft.together()
	c := *s.service
	c.Spec, c.PreviousSpec = *c.PreviousSpec, nil
	u.keepGuards(s.service, &c.Spec)
	c.Rebalance, c.PreStart = nil, nil
	c.RegistryAuth, c.PreviousRegistryAuth = c.PreviousRegistryAuth, ""
	c.Machine = c.Machine.RolledBack(c.SpecVersion)
	c.SpecVersion++
	var revisions []*state.Revision
	for _, r := range s.revisions {
		revisions = append(revisions, r.Revision)
	}
	c.KeepPorts(s.service, revisions)
	st := swarm.UpdateStatus{StartedAt: &u.b.now}
	if c.UpdateStatus != nil {
		st = *c.UpdateStatus
	}
	st.State = swarm.UpdateStateRollbackStarted
	c.SetUpdate(st, message, reason.Message{})
	u.endRollout(s)
	u.draft.putSpec(&c)
	u.draft.put(c.Revision())
	u.b.wakeAt(s.id, u.b.now)
	u.log.Warn("update rolled back", "service", s.id, "err", message.String())
}

// finish completes the update when nothing is left to change and nothing failed for the monitoring time.
func (u *updater) finish(s *serviceInfo, r *rollout, c swarm.UpdateConfig) {
	if c.FailureAction != swarm.UpdateFailureActionContinue && !r.ran.IsZero() {
		wait := c.Monitor
		if c.Delay >= wait {
			wait = c.Delay + time.Second
		}
		if at := r.ran.Add(wait); at.After(u.b.now) {
			u.b.wakeAt(s.id, at)
			return
		}
	}
	if n := len(r.givenUp); n > 0 {
		u.pause(s, reason.Sprintf("update paused because %d of %d tasks %s after %s", n, r.total, r.why(s),
			updateTimeout(s.service)))
		return
	}
	u.endRollout(s)
	switch {
	case inState(s.service, swarm.UpdateStateRollbackStarted):
		u.setStatus(s, swarm.UpdateStateRollbackCompleted, reason.Public("rollback completed"))
	case r.moves:
		moved := reason.Sprintf("rebalance completed: %s moved", tasks(r.total))
		u.setStatus(s, swarm.UpdateStateCompleted, moved)
	default:
		u.setStatus(s, swarm.UpdateStateCompleted, reason.Public("update completed"))
	}
	u.log.Info("update completed", "service", s.id)
}

// setStatus drafts the service's update status. The end of an update is the end of a rebalance, too.
func (u *updater) setStatus(s *serviceInfo, to swarm.UpdateState, message reason.Message) {
	u.draft.together()
	c := *s.service
	now := u.b.now
	st := swarm.UpdateStatus{State: to, StartedAt: &now}
	previous := s.service.UpdateMessage()
	if is := s.service.UpdateStatus; is != nil && is.StartedAt != nil && to != swarm.UpdateStateUpdating {
		st.StartedAt = is.StartedAt
		message = message.WithNote(previous.Note)
	}
	if to == swarm.UpdateStateCompleted || to == swarm.UpdateStateRollbackCompleted {
		st.CompletedAt = &now
	}
	var rollbackCause reason.Message
	if to == swarm.UpdateStateRollbackCompleted {
		rollbackCause = previous.WithNote("").Cause()
	}
	c.SetUpdate(st, message, rollbackCause)
	switch {
	case to == swarm.UpdateStateUpdating:
	case c.Rebalance != nil:
		c.Rebalance = nil
	case to == swarm.UpdateStatePaused:
		c.PausedVersion = c.SpecVersion
	default:
		c.PausedVersion = 0
	}
	u.draft.put(&c)
}

// note appends a note to the status message of the update in progress. It never replaces NoteInTheWay, because
// oldStopsFirst reads that.
func (u *updater) note(s *serviceInfo, note reason.Note) {
	message := s.service.UpdateMessage()
	if s.service.UpdateStatus == nil || message.Note == note || message.Note == reason.NoteInTheWay {
		return
	}
	c := *s.service
	c.SetUpdate(*c.UpdateStatus, message.WithNote(note), reason.Message{})
	u.draft.put(&c)
}

func tasks(n int) string {
	if n == 1 {
		return "1 task"
	}
	return fmt.Sprintf("%d tasks", n)
}
