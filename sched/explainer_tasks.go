package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// explainTasks adds the tasks that are not as configured, or whose nodes are unreached, place by place.
func (ex *explainer) explainTasks(e *explanation, s *serviceInfo, unreached map[string]string) {
	for _, p := range sortedPlaces(s.places) {
		for _, t := range s.currentTasks(p) {
			if done(t) {
				continue
			}
			why, next := ex.unmetReason(s, t)
			if why.Empty() && len(t.Networks) > 0 {
				why = reason.Public(unreached[t.NodeID])
			}
			if !why.Empty() {
				e.addTask(ex.taskExplanation(t, next), why)
			}
		}
	}
	ex.explainMissing(e, s)
}

func (ex *explainer) taskExplanation(t *state.Task, next time.Time) TaskExplanation {
	x := TaskExplanation{
		ID: t.ID, Slot: t.Slot, NodeID: t.NodeID, State: t.Status.State, DesiredState: t.DesiredState,
		Crashes: t.Crashes, Next: pointer(next),
	}
	if n := ex.b.nodes[t.NodeID]; n != nil {
		x.Node = nodeName(n)
	}
	return x
}

// explainMissing adds the places that need a task and have none.
func (ex *explainer) explainMissing(e *explanation, s *serviceInfo) {
	b := ex.b
	lostHook := func(t *state.Task) bool {
		return !t.OneOff && t.DesiredState == swarm.TaskStateComplete && b.silent(t)
	}
	gate := s.service.PreStart
	switch m := s.service.Mode(); {
	case gate != nil && slices.ContainsFunc(s.tasksIn(state.HookPlace), lostHook):
		e.addTask(TaskExplanation{}, reason.Public(state.PreStartRuns+" on a node that is down: "+state.WhyHookWaits))
	case s.service.Idle():
		e.addTask(TaskExplanation{}, reason.Public("waits for its next run"))
	case gate != nil && b.tasks[gate.Task] != nil:
		t := b.tasks[gate.Task]
		why := reason.Sprintf("%s, whose task is %s%s", state.PreStartRuns, t.Status.State, because(t.StatusErr()))
		e.addTask(TaskExplanation{}, why)
	case m.PerNode():
		for _, id := range sorted(b.nodes) {
			if ex.assessor.coverage(s, id) == wanted && s.occupancy(state.Place{NodeID: id}) == vacant {
				place := TaskExplanation{NodeID: id, Node: nodeName(b.nodes[id])}
				e.addTask(place, reason.Public("the leader has not made its task yet"))
			}
		}
	case m == state.ModeReplicatedJob:
		atOnce, total := jobSize(s.service)
		if left := total - s.counts[finished] - s.counts[spent] - s.counts[occupied]; left > 0 {
			why := reason.Sprintf("%d more runs follow: at most %d at a time", left, atOnce)
			if left == 1 {
				why = reason.Sprintf("one more run follows: at most %d at a time", atOnce)
			}
			e.addTask(TaskExplanation{}, why)
		}
	default:
		if missing := replicas(s.service) - (len(s.places) - s.counts[vacant]); missing > 0 {
			e.addTask(TaskExplanation{}, reason.Sprintf("the leader has not made %d of its tasks yet", missing))
		}
	}
}

// unmetReason returns why a task does not meet its service's requirements (yet), and when it is checked again, or
// nothing if it does.
func (ex *explainer) unmetReason(s *serviceInfo, t *state.Task) (why reason.Message, next time.Time) {
	b := ex.b
	switch at := state.Rank(t.Status.State); {
	case t.Unreachable:
		return reason.Public("its node is down: it goes on if the node returns, and the restart policy starts " +
			"no other"), next
	case !live(t):
		return s.whyOver(t), next
	case state.Terminal(t.Status.State):
		return reason.Sprintf("ended, and is about to be replaced%s", because(t.StatusErr())), ex.order.startAt(s, t)
	case at < state.Rank(swarm.TaskStatePending):
		return reason.Sprintf("waits for an address%s", because(t.StatusErr())), next
	case at < state.Rank(swarm.TaskStateAssigned):
		if t.Status.Err == "" {
			return reason.Public("waits for a node: the leader has not looked for one yet"), next
		}
		if why, next := ex.whyWaitsForData(b.tasks[t.ID]); !why.Empty() {
			return why, next
		}
		return t.StatusErr(), ex.nextRoom()
	}
	n := b.nodes[t.NodeID]
	switch {
	case t.DesiredState == swarm.TaskStateComplete && b.silent(t):
		return reason.Public("its node is down: the job waits for it"), next
	case b.lost(t):
		return reason.Public("its node is down or gone"), next
	case b.displaced(t):
		return reason.Public("stops, because its volumes go to another node"), next
	case b.stopsLast(t):
		return reason.Public("its node is drained, and no other can run it: it stops last"), next
	case b.onDrained(t):
		return reason.Public("its node is drained: another task takes its place"), next
	case disconnected(n.node):
		return ex.whyNoEngine(n, t), next
	case t.DesiredState == swarm.TaskStateReady && !s.unprepared(t):
		return ex.whyHeldBack(s, t)
	case t.Status.State != swarm.TaskStateRunning:
		return reason.Sprintf("is starting on %s: %s%s", nodeName(n), t.StatusMessage(), because(t.StatusErr())), next
	}
	if _, moves := s.moving[t.ID]; moves {
		return reason.Public("moves to another node by the rebalance"), next
	}
	if ex.assessor.specCheck(s).upToDate(t) {
		return reason.Message{}, next
	}
	if _, stale := s.stale[t.Place()]; stale {
		return s.whyStale(t), next
	}
	if p := t.Place(); p.NodeID != "" && ex.assessor.coverage(s, p.NodeID) == kept {
		return reason.Sprintf("runs version %d of the spec instead of %d: %s gets no new task now", t.SpecVersion,
			s.service.SpecVersion, nodeName(n)), n.heldUntil(b.now)
	}
	return reason.Message{}, next
}

// whyNoEngine explains a task whose state is unknown, because its node's engine is down.
func (ex *explainer) whyNoEngine(n *nodeInfo, t *state.Task) reason.Message {
	why := reason.Sprintf("%s: %s", nodeName(n), n.node.StatusMessage())
	switch {
	case !n.node.Leaving:
		return reason.Sprintf("%s; the task waits for it", why)
	case t.Slot == 0:
		return reason.Sprintf("%s; the task belongs to this node", why)
	}
	return reason.Sprintf("%s; the task may still write to its volumes, so it waits; if the engine is gone for "+
		"good, remove the node", why)
}

// whyOver explains the last task of a place that has ended, and is not replaced.
func (s *serviceInfo) whyOver(t *state.Task) reason.Message {
	ended := reason.Sprintf("ended (%s%s) and is not restarted: ", t.Status.State, because(t.StatusErr()))
	if s.hasRunOnce(t) {
		return reason.Sprintf("%sit succeeded, and is no server; to repeat it, write `restart: always`", ended)
	}
	r := s.revisions[t.SpecVersion]
	if r == nil || r.Spec.RestartPolicy == nil {
		return reason.Sprintf("%sby its restart policy", ended)
	}
	switch p := r.Spec.RestartPolicy; {
	case p.Condition == swarm.RestartPolicyConditionNone:
		return reason.Sprintf("%sthe restart condition is none", ended)
	case p.Condition == swarm.RestartPolicyConditionOnFailure && t.Status.State == swarm.TaskStateComplete:
		return reason.Sprintf("%sthe restart condition is on-failure, and it succeeded", ended)
	case p.Window != nil && *p.Window > 0:
		return reason.Sprintf("%sthe %d attempts within %s are used up", ended, r.maxAttempts(), *p.Window)
	}
	return reason.Sprintf("%sthe %d attempts are used up", ended, r.maxAttempts())
}

// whyHeldBack explains a replacement that is ready on its node, and waits.
func (ex *explainer) whyHeldBack(s *serviceInfo, t *state.Task) (reason.Message, time.Time) {
	at := ex.order.startAt(s, t)
	wait := at.Sub(ex.b.now).Round(time.Second)
	switch r := s.revisions[t.SpecVersion]; {
	case ex.order.awaitsOutgoing(s, t):
		return reason.Sprintf("is starting on %s: %s%s; the task before it runs until this one is prepared",
			nodeName(ex.b.nodes[t.NodeID]), t.StatusMessage(), because(t.StatusErr())), time.Time{}
	case t.StatusMessage().Code == reason.Queued:
		return t.StatusMessage(), time.Time{}
	case wait <= 0:
		return reason.Public("is about to be started"), time.Time{}
	case ex.predecessorStuck(s, t) != nil:
		p := ex.predecessorStuck(s, t)
		n := nodeName(ex.b.nodes[p.NodeID])
		return reason.Sprintf("waits for the container engine of %s: the task before it may still write to its "+
			"volumes there; if the engine is gone for good, remove the node", n), time.Time{}
	case ex.predecessorRuns(s, t):
		return reason.Sprintf("waits until the task before it has stopped, at most %s", wait), at
	case r.backsOff(t.Crashes):
		return reason.Sprintf("restart in %s: crashed %d times in a row", wait, t.Crashes), at
	default:
		return reason.Sprintf("restart in %s, by the delay of the restart policy", wait), at
	}
}

// predecessorStuck returns a task of the same place that cannot be stopped, or nil.
func (ex *explainer) predecessorStuck(s *serviceInfo, t *state.Task) *state.Task {
	for _, p := range s.tasksIn(t.Place()) {
		if byAge(p, t) < 0 && ending(p) && ex.order.stuck(p) {
			return p
		}
	}
	return nil
}

// predecessorRuns reports whether a task of the same place has still to stop.
func (ex *explainer) predecessorRuns(s *serviceInfo, t *state.Task) bool {
	for _, p := range s.tasksIn(t.Place()) {
		if byAge(p, t) < 0 && ending(p) && !ex.b.lost(p) {
			return true
		}
	}
	return false
}

// whyStale explains a task that runs, but does not follow the current spec.
func (s *serviceInfo) whyStale(t *state.Task) reason.Message {
	runs := reason.Sprintf("runs version %d of the spec instead of %d", t.SpecVersion, s.service.SpecVersion)
	if t.SpecVersion == s.service.SpecVersion {
		runs = reason.Public("is to be replaced")
	}
	switch u := s.service.UpdateStatus; {
	case u == nil:
		return reason.Sprintf("%s: the update has not begun", runs)
	case paused(s.service):
		return reason.Sprintf("%s: %s", runs, s.service.UpdateMessage())
	default:
		return reason.Sprintf("%s: its turn in the update will come", runs)
	}
}

// nextRoom returns when the next node that is held down gets tasks again, or zero.
func (ex *explainer) nextRoom() time.Time {
	var first time.Time
	for _, at := range ex.b.held {
		if first.IsZero() || at.Before(first) {
			first = at
		}
	}
	return first
}
