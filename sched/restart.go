package sched

import (
	"cmp"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	// leastStop is how long a replacement waits at least until its predecessor has stopped.
	leastStop = time.Minute
	// stopMargin is how much longer than the grace periods draining and stopping may take.
	stopMargin = 30 * time.Second
)

// stopTimeout returns how long a replacement waits until a task of the revision has stopped: the longest time that the
// node may need.
func (i *revisionInfo) stopTimeout() time.Duration {
	grace := state.DefaultStopGrace
	if i != nil && i.Spec.ContainerSpec != nil && i.Spec.ContainerSpec.StopGracePeriod != nil {
		grace = *i.Spec.ContainerSpec.StopGracePeriod
	}
	return max(leastStop, 2*grace+stopMargin)
}

// restart is the restart supervisor for a place: it shuts down tasks that have ended although they should run, or whose
// node can no longer run them, and replaces them according to the restart policy.
func (o *orchestrator) restart(s *serviceInfo, p state.Place) {
	b := o.b
	for _, t := range s.tasksIn(p) {
		if !live(t) {
			continue
		}
		ended := state.Terminal(t.Status.State)
		moved := b.lost(t) || b.onDrained(t)
		if !ended && !moved {
			continue
		}
		if ended && !moved && t.DesiredState == swarm.TaskStateReady {
			// The task never ran, so the new one has the delay that it was waiting for.
			if at := b.startAt(s, t); at.After(b.now) {
				b.wakePlace(s.id, p, at)
				continue
			}
		}
		if !ended && (o.handOver(s, p, t) || b.awaitsNode(s, t)) {
			continue
		}
		o.replace(s, p, t)
	}
}

// replace takes a task out of its place, and creates the next one if the place needs one.
func (o *orchestrator) replace(s *serviceInfo, p state.Place, t *state.Task) {
	b := o.b
	lost := b.lost(t)
	stillRuns := !lost && !state.Terminal(t.Status.State)
	unstartedRun := s.holdsRuns() && t.DesiredState == swarm.TaskStateReady && !endedItself(t)
	b.together()
	t = b.abandon(t)
	// A scheduled run does not follow its volumes, because that would repeat it.
	followsVolumes := stillRuns && b.sets.displaces(t) && !state.Scheduled(&s.service.Spec)
	if !s.shouldRestart(t) && !followsVolumes && !unstartedRun {
		return
	}
	if slices.ContainsFunc(s.tasksIn(p), func(n *state.Task) bool { return b.replaces(s, n, t) }) {
		return // an update has already replaced the task, or has kept its predecessor
	}
	if p.NodeID != "" && b.coverage(s, p.NodeID) != wanted {
		return // the node gets no new tasks
	}
	desired := swarm.TaskStateReady // until release
	if lost && !o.mustHold(s, p) {
		desired = s.goal()
	}
	b.put(o.newTask(s, p, desired, s.crashesAfter(t)))
}

// mustHold reports whether even the replacement of a lost task has to wait at READY.
func (o *orchestrator) mustHold(s *serviceInfo, p state.Place) bool {
	return o.b.stopping(s, p) || o.b.oldStopsFirst(s, p) || s.holdsRuns()
}

// versionFor returns the version of the spec with which a place gets a task outside of an update: the current one,
// unless its update is paused before it ever started there. Then it is the last that ran, whose image is available. A
// place where nothing has run takes the newest that has started in another. A spec whose hooks have not succeeded is
// never taken.
func (s *serviceInfo) versionFor(p state.Place) uint64 {
	if gate := s.service.PreStart; gate != nil {
		if all := s.tasksIn(p); p.Slot > 0 && len(all) > 0 && all[len(all)-1].DesiredState != swarm.TaskStateRemove {
			return cmp.Or(s.lastStarted(p), gate.Before)
		}
		return gate.Before // what has run in a place that was given up may be much older
	}
	current := s.service.SpecVersion
	if s.service.PausedVersion != current || !inState(s.service, swarm.UpdateStatePaused) {
		return current
	}
	if own := s.lastStarted(p); own != 0 {
		return own
	}
	var newest uint64
	for other := range s.places {
		newest = max(newest, s.lastStarted(other))
	}
	return cmp.Or(newest, current)
}

// lastStarted returns the version of the last task of a place whose container has started, or 0.
func (s *serviceInfo) lastStarted(p state.Place) uint64 {
	for _, t := range slices.Backward(s.tasksIn(p)) {
		started := !t.RunningAt.IsZero() || t.Status.State == swarm.TaskStateFailed ||
			t.Status.State == swarm.TaskStateComplete
		if started && !t.Hook && s.revisions[t.SpecVersion] != nil {
			return t.SpecVersion
		}
	}
	return 0
}

// replaces reports whether t needs no replacement because of n, which is newer, or runs beside it with the current
// spec.
func (b *board) replaces(s *serviceInfo, n, t *state.Task) bool {
	if !live(n) {
		return false
	}
	if byAge(n, t) > 0 {
		return true
	}
	if n.ID == t.ID || n.Status.State != swarm.TaskStateRunning {
		return false
	}
	return !b.lost(n) && !b.onDrained(n) && b.specCheck(s).upToDate(n)
}

// stopping reports whether a task of the place that should end may still run, for example one that an update has
// replaced before the replacement was lost.
func (b *board) stopping(s *serviceInfo, p state.Place) bool {
	return slices.ContainsFunc(s.tasksIn(p), func(t *state.Task) bool {
		return ending(t) && !b.lost(t)
	})
}

// onDrained reports whether a task has to leave its node. If the node's engine is gone, only tasks leave whose
// containers can do no harm beside their replacements. The others wait for the engine, and so do tasks that no other
// node can run.
func (b *board) onDrained(t *state.Task) bool {
	if b.sets.displaces(t) {
		return true
	}
	n := b.nodeOfTask(t)
	if n == nil || !drained(n) || b.sets.retains(t) {
		return false
	}
	if !disconnected(n) || n.Spec.Availability == swarm.NodeAvailabilityDrain {
		return true
	}
	return t.Slot > 0 && b.severable(t)
}

// severable is state.Severable for a task of the board.
func (b *board) severable(t *state.Task) bool {
	r := b.service(t.ServiceID).revisions[t.SpecVersion]
	return r == nil || state.Severable(t.Status.State, &r.Spec)
}

// shouldRestart reports whether the restart policy allows another task after t.
//
// Attempts are counted in the history: they are the tasks of the same place and revision that ended by themselves. So
// the loss of a node does not count as an attempt, and a new leader has the same number.
func (s *serviceInfo) shouldRestart(t *state.Task) bool {
	if t.Status.State == swarm.TaskStateComplete && s.service != nil && s.service.Mode().Job() {
		return false
	}
	r := s.revisions[t.SpecVersion]
	if r == nil || r.Spec.RestartPolicy == nil {
		return true
	}
	switch r.Spec.RestartPolicy.Condition {
	case swarm.RestartPolicyConditionNone:
		return false
	case swarm.RestartPolicyConditionOnFailure:
		if t.Status.State == swarm.TaskStateComplete {
			return false
		}
	}
	limit := r.maxAttempts()
	if limit == 0 || !endedItself(t) {
		return true
	}
	var from time.Time // the window does not include the policy's own delays
	window := r.Spec.RestartPolicy.Window
	limited := window != nil && *window > 0
	if limited {
		from = endedAt(t).Add(-*window)
	}
	var attempts uint64
	for _, p := range slices.Backward(s.tasksIn(t.Place())) {
		if byAge(p, t) >= 0 || !sameRun(p, t) || !isAttempt(p) {
			continue
		}
		if limited {
			from = from.Add(-r.restartDelay())
			if endedAt(p).Before(from) {
				break
			}
		}
		attempts++
	}
	return attempts < limit
}

// isAttempt reports whether a task of the history counts towards the limit of restart attempts.
func isAttempt(t *state.Task) bool { return endedItself(t) && t.DesiredState != swarm.TaskStateRemove }

// sameRun reports whether two tasks have the same spec, and belong to the same iteration of a job.
func sameRun(a, b *state.Task) bool {
	return a.SpecVersion == b.SpecVersion && a.Iteration == b.Iteration
}

// endedItself reports whether a task ended by itself, and not because its desired state had changed.
func endedItself(t *state.Task) bool {
	switch t.Status.State {
	case swarm.TaskStateComplete, swarm.TaskStateFailed, swarm.TaskStateRejected:
		return !t.Evicted
	}
	return false
}

// release starts the tasks of a place that are held at READY when their time has come.
func (o *orchestrator) release(s *serviceInfo, p state.Place) {
	for _, t := range s.tasksIn(p) {
		if t.DesiredState != swarm.TaskStateReady || state.Terminal(t.Status.State) {
			continue
		}
		if s.heldByHook(t) || s.unprepared(t) {
			continue
		}
		if waits := o.awaitsFiles(s, t); waits {
			continue
		}
		if waits := o.takeOver(s, t); waits {
			continue
		}
		t = o.b.tasks[t.ID].Task
		if at := o.b.startAt(s, t); at.After(o.b.now) {
			o.b.wakePlace(s.id, p, at)
			o.announce(s, t, at)
			continue
		}
		o.b.together()
		o.b.setDesired(t, s.goal())
	}
}

// startAt returns when a task that is held at READY may run, as far as that is known: after the restart delay if its
// predecessor ended by itself, and after that one has stopped, but no later than after stopTimeout. If the engine is
// down and the predecessor could still write to a volume, there is no such limit.
func (b *board) startAt(s *serviceInfo, t *state.Task) time.Time {
	created := b.past(t.CreatedAt)
	at := created
	var before *state.Task
	for _, p := range s.tasksIn(t.Place()) {
		if p.ID == t.ID || live(p) || byAge(p, t) > 0 {
			continue
		}
		before = p
		if !state.Terminal(p.Status.State) && !b.lost(p) {
			at = later(at, b.past(heldSince(t)).Add(s.revisions[p.SpecVersion].stopTimeout()))
			if b.stuck(p) {
				at = later(at, b.now.Add(leastStop)) // checked again then
			}
		}
	}
	isRestart := before != nil && sameRun(before, t) && endedItself(before)
	if isRestart && !b.onDrained(before) {
		at = later(at, created.Add(s.revisions[t.SpecVersion].restartAfter(t.Crashes)))
	}
	return at
}

// stuck reports whether a task cannot be stopped, because its engine is down, and cannot be ignored either.
func (b *board) stuck(t *state.Task) bool {
	n := b.nodeOfTask(t)
	return n != nil && disconnected(n) && !b.severable(t)
}

func later(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}
