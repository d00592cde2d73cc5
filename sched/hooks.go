package sched

import (
	"cmp"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// hooks runs a service's pre_start hooks one after another, and its one-off commands. Until the hooks have succeeded
// (Service.PreStart), all tasks count as up to date, and new ones get the previous spec. A variable named gate is that
// Service.PreStart: the progress of the hooks.
type hooks struct {
	b       *board
	draft   *draft
	order   *startOrder
	stacks  *stackOrder
	factory *taskFactory
	seeder  *seeder
	updater *updater
}

// volumeReport is how long the next task waits for a node to report the volumes that a hook has created.
const volumeReport = 30 * time.Second

// step continues the hooks of a service. It reports whether the service's spec has changed, as by a rollback.
func (h *hooks) step(s *serviceInfo) bool {
	version := s.service.SpecVersion
	mayRun := func(t *state.Task) bool { return h.mayRun(s, t) }
	if gate := s.service.PreStart; gate != nil && !gate.Failed {
		if !inState(s.service, swarm.UpdateStateUpdating) {
			h.updater.setStatus(s, swarm.UpdateStateUpdating, reason.Public(state.PreStartRuns).As(reason.HookRuns))
		}
		if !slices.ContainsFunc(s.tasksIn(state.HookPlace), mayRun) {
			h.advance(s, *gate)
		}
	}
	gate := s.service.PreStart
	for _, t := range s.tasksIn(state.HookPlace) {
		isCurrent := gate != nil && !gate.Failed && gate.Task == t.ID
		switch {
		case !live(t):
		case t.OneOff:
			h.oneOff(s, h.b.tasks[t.ID])
		case !isCurrent && !mayRun(t):
			h.draft.together()
			h.draft.setDesired(t, swarm.TaskStateShutdown)
		}
	}
	return s.service.SpecVersion != version
}

// mayRun reports whether a hook may still be running on a node that is down. That node ends it at its timeout, and no
// other hook of the service starts until then.
func (h *hooks) mayRun(s *serviceInfo, t *state.Task) bool {
	b := h.b
	if t.OneOff || t.DesiredState != swarm.TaskStateComplete || !b.silent(t) {
		return false
	}
	wait := cmp.Or(t.Timeout, updateTimeout(s.service)) + s.revisions[t.SpecVersion].stopTimeout()
	end := b.informed(b.past(b.nodes[t.NodeID].node.Down).Add(wait))
	if end.After(b.now) {
		b.wakeAt(s.id, end)
	}
	return end.After(b.now)
}

// set drafts the progress of the hooks as Service.PreStart. A nil gate ends the hooks, and lets the update begin.
func (h *hooks) set(s *serviceInfo, gate *state.PreStart) {
	c := *s.service
	c.PreStart = gate
	if gate == nil {
		c.UpdateStatus, c.PausedVersion = nil, 0
	}
	h.draft.together()
	h.draft.put(&c)
}

// advance takes one step with the current hook. The commit of that step triggers the next.
func (h *hooks) advance(s *serviceInfo, gate state.PreStart) {
	b := h.b
	t := b.tasks[gate.Task]
	allDone := gate.Done >= len(state.PreStartHooks(&s.service.Spec))
	switch {
	case t == nil && gate.Blocked != "":
		h.fail(s, gate, "", reason.Sprintf("of service %s", gate.Blocked))
	case allDone && h.awaitsStack(s):
		b.wakeAt(s.id, b.now.Add(pollInterval))
	case allDone:
		h.set(s, nil)
	case t == nil:
		h.create(s, gate)
	case done(t.Task):
		h.succeed(s, gate, t)
	case endedItself(t.Task) && h.tooEarly(s, gate, t.Task):
		if at := b.past(endedAt(t.Task)).Add(state.DefaultRestartDelay); at.After(b.now) {
			b.wakeAt(s.id, at)
		} else {
			h.create(s, gate)
		}
	case endedItself(t.Task):
		h.fail(s, gate, t.ID, reason.Sprintf("task %s", t.ID))
	case !underway(t.Task), b.lost(t.Task), b.displaced(t.Task):
		// It is unknown how far a lost hook got, and which hooks ran before its volumes were last copied.
		if set, _ := b.setOf(t.Task, nil); set != nil {
			gate.Done = 0
		}
		h.create(s, gate)
	default:
		h.await(s, gate, t)
	}
}

// succeed goes on to the next hook, or to the update, once the node has reported the volumes of a completed hook.
func (h *hooks) succeed(s *serviceInfo, gate state.PreStart, t *taskInfo) {
	b := h.b
	if end := b.past(endedAt(t.Task)).Add(volumeReport); end.After(b.now) && h.unreported(t) {
		b.wakeAt(s.id, b.now.Add(pollInterval))
		return
	}
	gate.Done++
	gate.Task = ""
	moreHooks := gate.Done < len(state.PreStartHooks(&s.service.Spec))
	if moreHooks || gate.Blocked != "" || h.awaitsStack(s) {
		h.set(s, &gate)
	} else {
		h.set(s, nil)
	}
}

// await releases a hook when it is prepared, and fails it at its timeout.
func (h *hooks) await(s *serviceInfo, gate state.PreStart, t *taskInfo) {
	b := h.b
	// The node enforces the timeout, too. So time in which the leader could not hear of the hook need not count.
	limit := cmp.Or(t.Timeout, updateTimeout(s.service))
	from := later(b.past(t.CreatedAt), b.since)
	if n := b.nodes[t.NodeID]; n != nil && len(n.node.Downs) > 0 {
		if fell := b.past(slices.MaxFunc(n.node.Downs, time.Time.Compare)); fell.After(from) {
			from = fell.Add(t.rev.stopTimeout()) // as in mayRun
		}
	}
	end := from.Add(limit)
	if !end.After(b.now) {
		why := reason.Sprintf("task %s, which had not finished after %s%s", t.ID, limit, because(t.StatusErr()))
		h.fail(s, gate, t.ID, why)
		return
	}
	// Poll: neither the loss of its node nor the end of the tasks that it waits for wakes the hook.
	b.wakeAt(s.id, b.now.Add(min(pollInterval, end.Sub(b.now))))
	if t.DesiredState == swarm.TaskStateReady && t.Status.State == swarm.TaskStateReady {
		h.release(s, gate, t)
	}
}

// unreported reports whether a hook has volumes of which the leader does not know yet. The service's first task would
// get empty ones on another node.
func (h *hooks) unreported(t *taskInfo) bool {
	return t.rev != nil && h.b.data.Unreported(h.b.nodeOfTask(t.Task), t.rev.data, t.Task)
}

// create makes the task of the current hook, held at READY. It has the volumes of the first replica.
func (h *hooks) create(s *serviceInfo, gate state.PreStart) {
	slot := 0
	for p := range s.places {
		isLowest := slot == 0 || p.Slot < slot
		if p.Slot > 0 && isLowest && len(s.currentTasks(p)) > 0 {
			slot = p.Slot
		}
	}
	r := s.service.HookRevision(gate.Done)
	t := h.factory.ofCurrentSpec(s, state.Place{Slot: cmp.Or(slot, 1)}, swarm.TaskStateReady)
	t.Hook = true
	t.Hostname = "" // it runs beside the replica that has the name
	t.SpecVersion = r.SpecVersion
	h.factory.shareKept(s, t, r)
	gate.Task = t.ID
	t.Timeout = updateTimeout(s.service)
	h.set(s, &gate)
	if s.revisions[r.SpecVersion] == nil {
		h.draft.put(r)
	}
	h.draft.put(t)
}

// release starts a hook that is prepared. If it brings new files for a volume, the service's tasks that use the older
// files are stopped first. Their replacements wait until the hooks are over.
func (h *hooks) release(s *serviceInfo, gate state.PreStart, t *taskInfo) {
	if h.order.stopping(s, state.HookPlace) {
		return
	}

	outdated := slices.DeleteFunc(h.seeder.withOlderFiles(t), func(o *taskInfo) bool {
		return o.ServiceID != s.id && !h.seeder.endsByItself(o) // see stopSharers
	})
	if len(outdated) == 0 {
		c := *t.Task
		c.DesiredState = swarm.TaskStateComplete
		h.draft.together()
		h.draft.put(&c)
		return
	}

	if gate.Node != t.NodeID {
		gate.Node = t.NodeID
		h.set(s, &gate)
	}

	mustEndFirst := func(o *taskInfo) bool { return live(o.Task) && (o.OneOff || o.ServiceID != s.id) }
	if slices.ContainsFunc(outdated, mustEndFirst) {
		return // a job or a one-off command ends by itself, and the service serves until then
	}

	for _, o := range outdated {
		if live(o.Task) {
			h.seeder.suspend(o)
		}
	}
}

// fail ends the update before it has replaced a task. It rolls back or pauses, but never continues, which would start
// the version that the hook should have prepared. taskID is empty for the hook of another service.
func (h *hooks) fail(s *serviceInfo, gate state.PreStart, taskID string, what reason.Message) {
	if gate.Blocked == "" {
		h.failStack(s)
	}
	gate.Failed = true
	gate.Node = ""
	what = reason.Sprintf("%s %s", state.PreStartFailed, what).With(reason.Reason{Code: reason.HookFailed, ID: taskID})
	// An update that another service's hook has blocked always rolls back: if paused, a restart would resume it.
	rollsBack := updateConfig(s.service).FailureAction == swarm.UpdateFailureActionRollback || gate.Blocked != ""
	if rollsBack && s.service.PreviousSpec != nil {
		h.updater.rollBack(s, dueTo("update rolled back", what))
		return
	}
	h.set(s, &gate)
	h.updater.pause(s, dueTo("update paused", what))
}

// heldByHook reports whether a task that is held at READY has to wait for a hook that brings new files.
func (s *serviceInfo) heldByHook(t *state.Task) bool {
	gate := s.service.PreStart
	if gate == nil || gate.Node == "" {
		return false
	}
	return t.NodeID == "" || t.NodeID == gate.Node
}
