package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// restarter is the restart supervisor: it replaces tasks that have ended or lost their node. Most replacements are held
// at the desired state READY, in which their node prepares them, and release starts them when their time has come.
type restarter struct {
	b        *board
	draft    *draft
	order    *startOrder
	stacks   *stackOrder
	assessor *assessor
	factory  *taskFactory
	seeder   *seeder
	updater  *updater
	adopter  *adopter
}

// restart shuts down the tasks of a place that have ended although they should run, or whose
// node can no longer run them, and replaces them according to the restart policy.
func (rs *restarter) restart(s *serviceInfo, p state.Place) {
	b := rs.b
	for _, t := range s.tasksIn(p) {
		if !live(t) {
			continue
		}
		ended := state.Terminal(t.Status.State)
		moved := b.lost(t) || b.onDrained(t)
		if !ended && !moved {
			if b.stopsLast(t) {
				b.wakePlace(s.id, p, b.now.Add(pollInterval))
			}
			continue
		}
		if ended && !moved && t.DesiredState == swarm.TaskStateReady {
			// The task never ran, so the new one has the delay that it was waiting for.
			if at := rs.order.startAt(s, t); at.After(b.now) {
				b.wakePlace(s.id, p, at)
				continue
			}
		}
		if !ended && (rs.handOver(s, p, t) || rs.adopter.awaitsNode(s, t)) {
			continue
		}
		rs.replace(s, p, t)
	}
}

// replace takes a task out of its place, and creates the next one if the place needs one.
func (rs *restarter) replace(s *serviceInfo, p state.Place, t *state.Task) {
	lost := rs.b.lost(t)
	stillRuns := !lost && !state.Terminal(t.Status.State)
	unstartedRun := s.holdsRuns() && t.DesiredState == swarm.TaskStateReady && !endedItself(t)
	rs.draft.together()
	t = rs.adopter.abandon(t)
	// A scheduled run does not follow its volumes, because that would repeat it.
	followsVolumes := stillRuns && rs.b.displaced(t) && !state.Scheduled(&s.service.Spec)
	if !s.shouldRestart(t) && !followsVolumes && !unstartedRun {
		return
	}
	if slices.ContainsFunc(s.tasksIn(p), func(n *state.Task) bool { return rs.assessor.replaces(s, n, t) }) {
		return // an update has already replaced the task, or has kept its predecessor
	}
	if p.NodeID != "" && rs.assessor.coverage(s, p.NodeID) != wanted {
		return // the node gets no new tasks
	}
	desired := swarm.TaskStateReady // until release
	if lost && !rs.mustHold(s, p) {
		desired = s.goal()
	}
	rs.draft.put(rs.factory.forPlace(s, p, desired, s.crashesAfter(t)))
}

// mustHold reports whether even the replacement of a lost task has to wait at READY.
func (rs *restarter) mustHold(s *serviceInfo, p state.Place) bool {
	hasDependencies := len(rs.b.view.TaskOrder(s.service).Needs) > 0
	return rs.order.stopping(s, p) || rs.order.oldStopsFirst(s, p) || s.holdsRuns() || hasDependencies
}

// release starts the tasks of a place that are held at READY when their time has come.
func (rs *restarter) release(s *serviceInfo, p state.Place) {
	for _, t := range s.tasksIn(p) {
		if t.DesiredState != swarm.TaskStateReady || state.Terminal(t.Status.State) {
			continue
		}
		if s.heldByHook(t) || s.unprepared(t) {
			continue
		}
		if waits := rs.seeder.awaitsFiles(s, t); waits {
			continue
		}
		if waits := rs.updater.takeOver(s, t); waits {
			continue
		}
		t = rs.b.tasks[t.ID].Task
		if at := rs.order.startAt(s, t); at.After(rs.b.now) {
			rs.b.wakePlace(s.id, p, at)
			rs.announce(s, t, at)
			continue
		}
		if waits := rs.awaitsDependencies(s, t); waits {
			continue
		}
		rs.draft.together()
		rs.draft.setDesired(t, s.goal())
	}
}

// announce reports the delay of a task after crashes in the task's status, once.
func (rs *restarter) announce(s *serviceInfo, t *state.Task, until time.Time) {
	p := s.places[t.Place()]
	if t.Status.State != swarm.TaskStateReady || p.told == t.ID || !s.revisions[t.SpecVersion].backsOff(t.Crashes) {
		return
	}
	p.told = t.ID
	wait := until.Sub(rs.b.now).Round(time.Second)
	rs.draft.together()
	rs.draft.setStatus(t, t.Status.State, reason.Sprintf("restart in %s: crashed %d times in a row", wait, t.Crashes),
		t.StatusErr())
}
