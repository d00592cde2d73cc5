package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// rollout is an update in progress. A new leader derives it from the store (resume), except for the workers that wait
// out the delay. A worker is one of the update's Parallelism: it changes a place, and then waits for the update's
// Delay.
type rollout struct {
	version uint64                   // the version of the new spec
	moves   bool                     // it moves tasks for a better spread, and not because of another spec
	total   int                      // places that had to change when it started
	queue   []state.Place            // places that still have to change, in order
	work    map[state.Place]string   // places being changed, with the new task
	rest    []time.Time              // until when workers wait out the delay
	watched set                      // its new tasks that have not failed so far
	failed  int                      // its new tasks that have failed
	ran     time.Time                // when the last of its tasks started to run
	givenUp map[state.Place]struct{} // places whose new task took too long, or failed and gets no successor
	// again holds the deadline of each place whose new task has failed beside the old one, and is being retried.
	again map[state.Place]time.Time
	// portsAwaited is when it began to wait for the tasks to answer on a site's new port.
	portsAwaited time.Time
	// excused has its tasks whose crash does not count, because their successors get another try.
	excused set
	// neighborsReady is the latest result of updater.neighborsReady, which no longer sees a job that has ended.
	neighborsReady time.Time
}

// step continues the update of a service, or begins or ends one. changed lists the places that have changed.
func (u *updater) step(s *serviceInfo, changed []state.Place) {
	u.dropRebalance(s)
	if paused(s.service) || s.service.PreStart != nil {
		u.endRollout(s)
		for _, p := range changed {
			u.choose(s, p)
		}
		return
	}
	r := u.rollouts[s]
	c := updateConfig(s.service)
	running := rollingOut(s.service)
	switch {
	case r != nil && r.version == s.service.SpecVersion && r.moves == (s.service.Rebalance != nil):
		if !running {
			u.begin(s, r) // the spec has changed, but not for its tasks
		}
	case !running && !s.needsRollout():
		u.endRollout(s)
		if s.service.Rebalance != nil { // what was to move has ended
			u.drop(s)
		}
		return
	default:
		r = newRollout(s)
		u.rollouts[s], s.updating = r, true
		if resumed(s.service) {
			u.retryFailed(s, r, c)
		}
		if !running {
			u.begin(s, r)
			break
		}
		lastFailed := u.resume(s, r, c)
		if lastFailed != "" && u.checkFailures(s, r, c, taskFailure(lastFailed)) {
			return
		}
	}
	for _, p := range changed {
		u.advance(s, r, p, c)
		if u.rollouts[s] != r {
			return
		}
		u.retry(s, r, p)
	}
	u.assessor.assess(s)
	for _, p := range changed {
		u.enqueue(s, r, p)
	}
	if u.clearTheWay(s, r) {
		c.Parallelism = 0
	}
	u.startChanges(s, r, c)
	whyNot := u.movePorts(s)
	switch {
	case len(r.queue) > 0 || len(r.work) > 0 || len(r.again) > 0:
	case !whyNot.Empty() && !r.moves:
		u.awaitPorts(s, r, c, whyNot)
	default:
		u.finish(s, r, c)
	}
}

// needsRollout reports whether an update has something to do.
func (s *serviceInfo) needsRollout() bool {
	return len(s.stale) > 0 || resumed(s.service) || len(s.heldVersions()) > 0
}

// newRollout returns the rollout for the service's stale places.
func newRollout(s *serviceInfo) *rollout {
	return &rollout{
		version: s.service.SpecVersion,
		moves:   s.service.Rebalance != nil,
		total:   len(s.stale),
		queue:   sortedPlaces(s.stale),
		work:    map[state.Place]string{},
		watched: set{},
		excused: set{},
		givenUp: map[state.Place]struct{}{},
		again:   map[state.Place]time.Time{},
	}
}

// dropRebalance drops a rebalance if the service has got another spec since, which replaces the tasks anyway.
func (u *updater) dropRebalance(s *serviceInfo) {
	if m := s.service.Rebalance; m != nil && !s.revision().CreatedAt.Before(m.Requested) {
		u.drop(s)
	}
}

// drop ends a rebalance without setting a status.
func (u *updater) drop(s *serviceInfo) {
	u.draft.together()
	c := *s.service
	c.Rebalance = nil
	u.draft.put(&c)
}

// begin drafts the status of an update that starts.
func (u *updater) begin(s *serviceInfo, r *rollout) {
	message := reason.Public("update in progress")
	if r.moves {
		message = reason.Sprintf("rebalancing: %s move", tasks(r.total))
		if r.total == 1 {
			message = reason.Public("rebalancing: 1 task moves")
		}
	}
	u.setStatus(s, swarm.UpdateStateUpdating, message)
	u.log.Info("update started", "service", s.id)
}

// beginWithoutTasks gives a status to an update that was stored before the service got its first task. No task will
// be out of date, but clients wait for the status.
func (u *updater) beginWithoutTasks(s *serviceInfo) {
	now, before := s.service, s.service.PreviousSpec
	if len(s.places) > 0 || now.UpdateStatus != nil || before == nil || replicas(now) == 0 {
		return
	}

	hadReplicas := replicas(&state.Service{Spec: *before}) > 0
	if hadReplicas && !state.SameJSON(before.TaskTemplate, now.Spec.TaskTemplate) {
		u.begin(s, newRollout(s))
	}
}

// resume determines the progress of an update that an earlier leader started. In each place, the update's task is the
// first one with the new spec after one with another spec, or the very first if there is no history. It returns the
// last failed task, or "".
func (u *updater) resume(s *serviceInfo, r *rollout, c swarm.UpdateConfig) (failed string) {
	from := s.service.UpdateStatus.StartedAt
	check := u.assessor.specCheck(s)
	keep := u.b.history(s)
	remembers := keep < 0 || keep > 1
	for _, p := range sortedPlaces(s.places) {
		all := slices.DeleteFunc(slices.Clone(s.tasksIn(p)),
			func(t *state.Task) bool { return t.DesiredState == swarm.TaskStateRemove })
		i := slices.IndexFunc(all, func(t *state.Task) bool {
			sinceStart := from != nil && !t.CreatedAt.Before(*from)
			return t.SpecVersion == r.version && sinceStart && check.upToDate(t)
		})
		switch {
		case p == state.HookPlace, i < 0:
			continue
		case i == 0 && remembers: // it had no predecessor
			continue
		case i > 0 && check.upToDate(all[i-1]): // it replaced a task of the same spec
			continue
		}
		if _, counted := s.stale[p]; !counted {
			r.total++
		}
		for i+1 < len(all) && u.getsAnotherTry(s, all[i], c) {
			i++
		}
		t := all[i]
		switch {
		case underway(t):
			r.watched[t.ID] = struct{}{}
			if t.Status.State == swarm.TaskStateRunning {
				r.ran = later(r.ran, u.b.past(runningSince(t)))
			}
		case endedItself(t) && u.failedEarly(s, t, c):
			r.failed++
			failed = t.ID
		}
		_, dirty := s.stale[p]
		last := all[len(all)-1]
		lastFailed := !live(last) && (last.RunningAt.IsZero() || endedItself(last))
		switch {
		case live(last) && state.Rank(last.Status.State) < state.Rank(swarm.TaskStateRunning):
			if dirty && endedItself(t) {
				r.again[p] = u.deadline(s, t)
				break
			}
			r.work[p] = last.ID
			u.b.wakePlace(s.id, p, u.deadline(s, last))
		case dirty && lastFailed && check.upToDate(last):
			r.givenUp[p] = struct{}{}
		}
	}
	return failed
}

// advance checks a place that is being changed. If the new task is running, has failed, or took too long, another place
// may follow.
func (u *updater) advance(s *serviceInfo, r *rollout, p state.Place, c swarm.UpdateConfig) {
	id, ours := r.work[p]
	if !ours {
		return
	}
	t := u.b.tasks[id]
	_, excused := r.excused[id]
	if t == nil || excused || (!live(t.Task) && !endedItself(t.Task)) {
		// The task is tried again, or was lost with its node, removed by scaling, or refused by the store. Its
		// replacement counts instead.
		if n := newestUpToDate(s.currentTasks(p), u.assessor.specCheck(s)); n != nil && live(n) {
			r.follow(p, n)
			u.b.wakePlace(s.id, p, u.deadline(s, n))
		} else {
			delete(r.work, p)
		}
		return
	}
	if state.Rank(t.Status.State) < state.Rank(swarm.TaskStateRunning) {
		held := t.DesiredState == swarm.TaskStateReady &&
			(t.Status.State == swarm.TaskStateReady || outgoing(s.tasksIn(p), t.Task) == nil)
		switch at := u.deadline(s, t.Task); {
		case !at.After(u.b.now) && !held:
			u.giveUp(s, r, t.Task, c, timeoutFailure(s, t.Task))
		case u.endsOutage(s, r, t.Task):
			u.giveUp(s, r, t.Task, c, outageFailure(t.Task))
		default:
			u.b.wakePlace(s.id, p, later(at, u.b.now.Add(time.Second)))
			u.makeRoom(s, r, t.Task)
			u.dropProbes(s, u.b.tasks[id].Task)
		}
		return
	}
	delete(r.work, p)
	if t.Status.State == swarm.TaskStateRunning {
		r.ran = later(r.ran, u.b.past(runningSince(t.Task)))
		u.draft.stopOthers(s.currentTasks(p), t.ID)
	} else {
		r.again[p] = u.deadline(s, t.Task)
	}
	u.delayNext(s, r, c)
}

// delayNext makes a worker wait before it changes the next place.
func (u *updater) delayNext(s *serviceInfo, r *rollout, c swarm.UpdateConfig) {
	if c.Delay > 0 && c.Parallelism > 0 {
		at := u.b.now.Add(c.Delay)
		r.rest = append(r.rest, at)
		u.b.wakeAt(s.id, at)
	}
}

// enqueue adds a place that has to change, and is not queued yet.
func (u *updater) enqueue(s *serviceInfo, r *rollout, p state.Place) {
	if !r.waits(s, p) {
		return
	}
	if i, known := slices.BinarySearchFunc(r.queue, p, comparePlaces); !known {
		r.queue = slices.Insert(r.queue, i, p)
	}
}

// waits reports whether a place has to change, and its change has not started.
func (r *rollout) waits(s *serviceInfo, p state.Place) bool {
	_, stale := s.stale[p]
	return stale && !r.touched(p)
}

// follow makes t the task that the change of a place waits for, and whose failure counts.
func (r *rollout) follow(p state.Place, t *state.Task) {
	r.work[p] = t.ID
	r.watched[t.ID] = struct{}{}
}

// touched reports whether the update is changing a place, is retrying its change, or has given it up.
func (r *rollout) touched(p state.Place) bool {
	_, busy := r.work[p]
	_, tried := r.again[p]
	_, over := r.givenUp[p]
	return busy || tried || over
}

// startedEarly reports whether a place got its new task before its turn, because the old one ended by itself, and
// whether that task does not run yet, so that the update must wait for it.
func (u *updater) startedEarly(s *serviceInfo, r *rollout, p state.Place) bool {
	if r.touched(p) {
		return false
	}
	t := newestUpToDate(s.currentTasks(p), u.assessor.specCheck(s))
	return t != nil && live(t) && t.Status.State != swarm.TaskStateRunning
}

// startChanges starts changing more places, as many as the parallelism allows.
func (u *updater) startChanges(s *serviceInfo, r *rollout, c swarm.UpdateConfig) {
	r.rest = slices.DeleteFunc(r.rest, func(t time.Time) bool { return !t.After(u.b.now) })
	for _, t := range r.rest {
		u.b.wakeAt(s.id, t)
	}
	n := 0
	for n < len(r.queue) && (c.Parallelism == 0 || uint64(len(r.work)+len(r.rest)) < c.Parallelism) {
		p := r.queue[n]
		n++
		if r.waits(s, p) || u.startedEarly(s, r, p) {
			u.change(s, r, p, c)
		}
	}
	r.queue = r.queue[n:]
	u.assessor.assess(s)
}

// change starts changing a place.
func (u *updater) change(s *serviceInfo, r *rollout, p state.Place, c swarm.UpdateConfig) {
	if p.NodeID != "" && u.assessor.coverage(s, p.NodeID) != wanted {
		u.choose(s, p) // an earlier update left two tasks, and the node gets no new one
		return
	}
	u.draft.together()
	tasks := s.currentTasks(p)
	startFirst := c.Order == swarm.UpdateOrderStartFirst
	stopsFirst := func(old *state.Task) bool { return u.order.stopsFirst(s, old) }
	if startFirst && slices.ContainsFunc(s.tasksIn(p), stopsFirst) {
		startFirst = false
		u.note(s, reason.NoteKeptVolume)
	}
	t := newestUpToDate(tasks, u.assessor.specCheck(s))
	if t == nil || !underway(t) || heldAfterCrash(t) {
		desired := swarm.TaskStateReady // until the old one has stopped
		if startFirst {
			desired = swarm.TaskStateRunning
		}
		t = u.factory.ofCurrentSpec(s, p, desired)
		u.draft.put(t)
	}
	running := t.Status.State == swarm.TaskStateRunning
	if autoOrder(s.service) && t.DesiredState == swarm.TaskStateRunning {
		startFirst = true // see takeOver
	}
	prepareFirst := t.DesiredState == swarm.TaskStateReady
	if !running && (startFirst || prepareFirst) {
		u.stopIdle(tasks, t.ID)
	} else {
		u.draft.stopOthers(tasks, t.ID)
	}
	if !running {
		r.follow(p, t)
		u.b.wakePlace(s.id, p, u.deadline(s, t))
		u.makeRoom(s, r, t)
	}
}

// heldAfterCrash reports whether a task waits out the delay after the crash of its predecessor.
func heldAfterCrash(t *state.Task) bool {
	return t.DesiredState == swarm.TaskStateReady && t.Crashes > 0
}

// stopIdle stops the tasks that are not needed until the new one runs: all except the newest running one.
func (u *updater) stopIdle(tasks []*state.Task, but string) {
	kept := false
	for _, t := range slices.Backward(tasks) {
		if t.ID == but {
			continue
		}
		if t.Status.State == swarm.TaskStateRunning && !kept {
			kept = true
			continue
		}
		u.draft.setDesired(t, swarm.TaskStateShutdown)
	}
}

func newestUpToDate(tasks []*state.Task, check specCheck) *state.Task {
	for _, t := range slices.Backward(tasks) {
		if check.upToDate(t) {
			return t
		}
	}
	return nil
}
