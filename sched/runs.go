package sched

import (
	"log/slog"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/cron"
	"github.com/meshswarm/meshswarm/state/reason"
)

// runs begins and ends the runs of jobs that have a schedule. A run's scheduled time and its iteration are committed in
// one change of the service, so a new leader neither repeats nor misses a run.
type runs struct {
	b     *board
	draft *draft
	order *startOrder
	log   *slog.Logger
}

// step ends a job's finished run, and begins the next when it is due. A run that it begins gets its tasks in the next
// pass, when the store has accepted it.
func (r *runs) step(s *serviceInfo) {
	b := r.b
	c := *s.service
	job, err := cron.JobOf(c.Spec.Labels)
	if err != nil { // this manager lacks a zone that another one has; the job is reported as late
		r.log.Error("the schedule cannot be read", "service", s.id, "err", err)
		return
	}
	if text := c.Spec.Labels[state.LabelSchedule]; c.Runs.Schedule != text { // a new schedule makes up no earlier runs
		c.Runs.Schedule = text
		c.Runs.Checked = b.past(c.UpdatedAt)
		c.Runs.Skipped = time.Time{}
	}
	if c.Runs.Current.Exists() {
		r.watch(s, &c.Runs, job.Timeout)
	}
	sureAt := b.since.Add(reportsDue)
	var due time.Time
	hasReports := !sureAt.After(b.now)
	if b.cluster.IsOnHold() {
		c.Runs.Next = time.Time{}
	} else {
		c.Runs, due = job.Advance(c.Runs, b.now, hasReports)
	}
	if !due.IsZero() {
		c.StartRun(due, b.now)
	}
	switch next := c.Runs.Next; {
	case next.After(b.now):
		b.wakeAt(s.id, next)
	case sureAt.After(b.now):
		b.wakeAt(s.id, sureAt)
	}
	if !equal(c.Runs, s.service.Runs) {
		r.draft.together()
		r.draft.put(&c)
	}
}

// isInherited reports whether a job's current run is from the backup of a swarm that is on hold. Such a run gets no new
// tasks, because a drill would repeat it. It is not ended either, because its node may return with it.
func (r *runs) isInherited(s *serviceInfo) bool {
	restored, _ := r.b.cluster.Restored()
	run := s.service.Runs.Current
	return r.b.cluster.IsOnHold() && run.Exists() && run.Started.Before(restored)
}

// watch ends the current run when it has no tasks left, and stops it at its time limit.
func (r *runs) watch(s *serviceInfo, all *state.Runs, limit time.Duration) {
	b := r.b
	run := &all.Current
	if s.counts[occupied] > 0 {
		if end := b.informed(b.past(run.Started).Add(limit)); limit > 0 && end.After(b.now) {
			b.wakeAt(s.id, end)
		} else if limit > 0 && run.Error == "" {
			run.SetError(reason.Sprintf("not finished within its time limit of %s", limit))
		}
		return
	}
	for _, p := range sortedPlaces(s.places) {
		if r.order.stopping(s, p) {
			b.wakeAt(s.id, b.now.Add(pollInterval)) // its node may be lost meanwhile
			return
		}
	}
	for _, p := range sortedPlaces(s.places) {
		if s.occupancy(p) == spent && run.Error == "" {
			t := s.currentTasks(p)[0]
			run.SetError(runError(t))
			if c := t.Status.ContainerStatus; c != nil && endedItself(t) {
				run.ExitCode = c.ExitCode
			}
		}
	}
	if run.Error == "" && s.counts[finished] == 0 && s.service.Mode().PerNode() {
		run.SetError(reason.Public("no node can run it"))
	}
	run.Ended = b.now
	all.Last, all.Current = *run, state.Run{}
	if all.Last.Error != "" {
		r.log.Warn("run failed", "service", s.id, "err", reason.Shown(all.Last.Reasons.Of(all.Last.Error)),
			reason.LogFiltered)
	}
}

// runError returns the error of a run whose last try was this task.
func runError(t *state.Task) reason.Message {
	if t.Status.Err == "" {
		return reason.Public("its task was stopped, or lost with its node")
	}
	return t.StatusErr()
}

// retire stops the tasks that belong to no run in progress. They stay as history, with their logs.
func (r *runs) retire(s *serviceInfo, places []state.Place) {
	for _, p := range places {
		for _, t := range s.tasksIn(p) {
			runIsOver := s.service.Idle() || t.Iteration != s.iteration()
			if runIsOver && liveOrUnreachable(t) {
				r.draft.together()
				r.draft.setDesired(t, swarm.TaskStateShutdown)
			}
		}
	}
}

// suspend ends the current run of a scheduled job, and plans no further one. A sleeping stack wakes up for the next.
func (r *runs) suspend(s *serviceInfo) {
	c := *s.service
	if c.StackState() != state.StackAsleep {
		c.Runs.Next = time.Time{}
	}
	isOver := s.counts[occupied] == 0 && s.counts[finished]+s.counts[spent] > 0
	if run := &c.Runs.Current; run.Exists() && run.Error == "" && !isOver {
		run.SetError(reason.Public(runInterrupted))
	}
	if c.Runs.Current.Exists() {
		r.watch(s, &c.Runs, 0)
	}
	if !equal(c.Runs, s.service.Runs) {
		r.draft.together()
		r.draft.put(&c)
	}
	r.retire(s, slices.DeleteFunc(sortedPlaces(s.places), func(p state.Place) bool { return p == state.HookPlace }))
}

// runInterrupted is the error of a scheduled run that the stop of its stack has ended.
const runInterrupted = "its stack was stopped"
