package sched

import (
	"fmt"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// explainTasks adds the tasks that are not as configured, or whose nodes are unreached, place by place.
func (b *board) explainTasks(e *Explanation, s *serviceInfo, unreached map[string]string) {
	for _, p := range sortedPlaces(s.places) {
		for _, t := range s.currentTasks(p) {
			if done(t) {
				continue
			}
			if reason, next := b.unmetReason(s, t); reason != "" {
				e.Tasks = append(e.Tasks, b.taskExplanation(t, reason, next))
			} else if why := unreached[t.NodeID]; why != "" && len(t.Networks) > 0 {
				e.Tasks = append(e.Tasks, b.taskExplanation(t, why, next))
			}
		}
	}
	b.explainMissing(e, s)
}

func (b *board) taskExplanation(t *state.Task, reason string, next time.Time) TaskExplanation {
	x := TaskExplanation{
		ID: t.ID, Slot: t.Slot, NodeID: t.NodeID, State: t.Status.State, DesiredState: t.DesiredState,
		Crashes: t.Crashes,
		Reason:  reason, Next: pointer(next),
	}
	if n := b.nodes[t.NodeID]; n != nil {
		x.Node = nodeName(n)
	}
	return x
}

// explainMissing adds the places that need a task and have none.
func (b *board) explainMissing(e *Explanation, s *serviceInfo) {
	lostHook := func(t *state.Task) bool {
		return !t.OneOff && t.DesiredState == swarm.TaskStateComplete && b.silent(t)
	}
	switch m, gate := s.service.Mode(), s.service.PreStart; {
	case gate != nil && slices.ContainsFunc(s.tasksIn(state.HookPlace), lostHook):
		reason := state.PreStartRuns + " on a node that is down: " + state.WhyHookWaits
		e.Tasks = append(e.Tasks, TaskExplanation{Reason: reason})
	case s.service.Idle():
		e.Tasks = append(e.Tasks, TaskExplanation{Reason: "waits for its next run"})
	case gate != nil && b.tasks[gate.Task] != nil:
		t := b.tasks[gate.Task]
		reason := fmt.Sprintf("%s, whose task is %s%s", state.PreStartRuns, t.Status.State, because(t.Status.Err))
		e.Tasks = append(e.Tasks, TaskExplanation{Reason: reason})
	case m.PerNode():
		for _, id := range sorted(b.nodes) {
			if b.coverage(s, id) == wanted && s.occupancy(state.Place{NodeID: id}) == vacant {
				e.Tasks = append(e.Tasks, TaskExplanation{NodeID: id, Node: nodeName(b.nodes[id]),
					Reason: "the leader has not made its task yet"})
			}
		}
	case m == state.ModeReplicatedJob:
		atOnce, total := jobSize(s.service)
		if left := total - s.counts[finished] - s.counts[spent] - s.counts[occupied]; left > 0 {
			reason := fmt.Sprintf("%d more runs follow: at most %d at a time", left, atOnce)
			if left == 1 {
				reason = fmt.Sprintf("one more run follows: at most %d at a time", atOnce)
			}
			e.Tasks = append(e.Tasks, TaskExplanation{Reason: reason})
		}
	default:
		if missing := replicas(s.service) - (len(s.places) - s.counts[vacant]); missing > 0 {
			e.Tasks = append(e.Tasks, TaskExplanation{Reason: fmt.Sprintf("the leader has not made %d of its tasks yet",
				missing)})
		}
	}
}

// unmetReason returns why a task does not meet its service's requirements (yet), and when it is checked again, or "" if
// it does.
func (b *board) unmetReason(s *serviceInfo, t *state.Task) (reason string, next time.Time) {
	switch at := state.Rank(t.Status.State); {
	case t.Unreachable:
		return "its node is down: it goes on if the node returns, and the restart policy starts no other", next
	case !live(t):
		return s.whyOver(t), next
	case state.Terminal(t.Status.State):
		return "ended, and is about to be replaced" + because(t.Status.Err), b.startAt(s, t)
	case at < state.Rank(swarm.TaskStatePending):
		return "waits for an address" + because(t.Status.Err), next
	case at < state.Rank(swarm.TaskStateAssigned):
		if t.Status.Err == "" {
			return "waits for a node: the leader has not looked for one yet", next
		}
		if reason, next := b.whyWaitsForData(b.tasks[t.ID]); reason != "" {
			return reason, next
		}
		return t.Status.Err, b.nextRoom()
	}
	n := b.nodes[t.NodeID]
	switch {
	case t.DesiredState == swarm.TaskStateComplete && b.silent(t):
		return "its node is down: the job waits for it", next
	case b.lost(t):
		return "its node is down or gone", next
	case b.sets.displaces(t):
		return "stops, because its volumes go to another node", next
	case b.onDrained(t):
		return "its node is drained: another task takes its place", next
	case disconnected(n.node):
		return b.whyNoEngine(n, t), next
	case t.DesiredState == swarm.TaskStateReady && !s.unprepared(t):
		return b.whyHeldBack(s, t)
	case t.Status.State != swarm.TaskStateRunning:
		return fmt.Sprintf("%s is at it: %s%s", nodeName(n), t.Status.Message, because(t.Status.Err)), next
	}
	if _, moves := s.moving[t.ID]; moves {
		return "moves to another node by the rebalance", next
	}
	if _, stale := s.stale[t.Place()]; b.specCheck(s).upToDate(t) {
		return "", next
	} else if stale {
		return s.whyStale(t), next
	}
	if p := t.Place(); p.NodeID != "" && b.coverage(s, p.NodeID) == kept {
		return fmt.Sprintf("runs by version %d of the spec; %d is wanted: %s gets no new task now", t.SpecVersion,
			s.service.SpecVersion, nodeName(n)), n.heldUntil(b.now)
	}
	return "", next
}

// whyNoEngine: the state of a task is unknown while its node's engine is down.
func (b *board) whyNoEngine(n *nodeInfo, t *state.Task) string {
	why := fmt.Sprintf("%s: %s", nodeName(n), n.node.Status.Message)
	switch {
	case !n.node.Leaving:
		return why + "; the task waits for it"
	case t.Slot == 0:
		return why + "; the task belongs to this node"
	}
	return why + "; the task may still write to its volumes, so it waits; if the engine is gone for good, remove the " +
		"node"
}

// whyOver: the last task of a place has ended, and is not replaced.
func (s *serviceInfo) whyOver(t *state.Task) string {
	ended := fmt.Sprintf("ended (%s%s) and is not restarted: ", t.Status.State, because(t.Status.Err))
	r := s.revisions[t.SpecVersion]
	if r == nil || r.Spec.RestartPolicy == nil {
		return ended + "by its restart policy"
	}
	switch p := r.Spec.RestartPolicy; {
	case p.Condition == swarm.RestartPolicyConditionNone:
		return ended + "the restart condition is none"
	case p.Condition == swarm.RestartPolicyConditionOnFailure && t.Status.State == swarm.TaskStateComplete:
		return ended + "the restart condition is on-failure, and it succeeded"
	case p.Window != nil && *p.Window > 0:
		return ended + fmt.Sprintf("the %d attempts within %s are used up", r.maxAttempts(), *p.Window)
	}
	return ended + fmt.Sprintf("the %d attempts are used up", r.maxAttempts())
}

// whyHeldBack: a replacement is ready on its node, and waits.
func (b *board) whyHeldBack(s *serviceInfo, t *state.Task) (string, time.Time) {
	at := b.startAt(s, t)
	wait := at.Sub(b.now).Round(time.Second)
	switch r := s.revisions[t.SpecVersion]; {
	case b.awaitsOutgoing(s, t):
		return fmt.Sprintf("%s is at it: %s%s; the task before it runs until this one is prepared",
			nodeName(b.nodes[t.NodeID]), t.Status.Message, because(t.Status.Err)), time.Time{}
	case wait <= 0:
		return "is about to be started", time.Time{}
	case b.predecessorStuck(s, t) != nil:
		p := b.predecessorStuck(s, t)
		n := nodeName(b.nodes[p.NodeID])
		return fmt.Sprintf("waits for the container engine of %s: the task before it may still write to its volumes "+
			"there; "+
			"if the engine is gone for good, remove the node", n), time.Time{}
	case b.predecessorRuns(s, t):
		return fmt.Sprintf("waits until the task before it has stopped, at most %s", wait), at
	case r.backsOff(t.Crashes):
		return fmt.Sprintf("restart in %s: crashed %d times in a row", wait, t.Crashes), at
	default:
		return fmt.Sprintf("restart in %s, by the delay of the restart policy", wait), at
	}
}

// predecessorStuck returns a task of the same place that cannot be stopped, or nil.
func (b *board) predecessorStuck(s *serviceInfo, t *state.Task) *state.Task {
	for _, p := range s.tasksIn(t.Place()) {
		if p.ID != t.ID && !live(p) && byAge(p, t) < 0 && !state.Terminal(p.Status.State) && b.stuck(p) {
			return p
		}
	}
	return nil
}

// predecessorRuns reports whether a task of the same place has still to stop.
func (b *board) predecessorRuns(s *serviceInfo, t *state.Task) bool {
	for _, p := range s.tasksIn(t.Place()) {
		if p.ID != t.ID && !live(p) && byAge(p, t) < 0 && !state.Terminal(p.Status.State) && !b.lost(p) {
			return true
		}
	}
	return false
}

// whyStale: a task runs, but does not follow the current spec.
func (s *serviceInfo) whyStale(t *state.Task) string {
	runs := fmt.Sprintf("runs by version %d of the spec; %d is wanted", t.SpecVersion, s.service.SpecVersion)
	if t.SpecVersion == s.service.SpecVersion {
		runs = "is to be replaced"
	}
	switch u := s.service.UpdateStatus; {
	case u == nil:
		return runs + ": the update has not begun"
	case paused(s.service):
		return runs + ": " + u.Message
	default:
		return runs + ": its turn in the update will come"
	}
}

// nextRoom returns when the next node that is held down gets tasks again, or zero.
func (b *board) nextRoom() time.Time {
	var first time.Time
	for _, at := range b.held {
		if first.IsZero() || at.Before(first) {
			first = at
		}
	}
	return first
}

func because(err string) string {
	if err == "" {
		return ""
	}
	return ": " + err
}
