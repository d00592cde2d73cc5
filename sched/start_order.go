package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// startOrder answers whether the new task of a place starts before or after the old one stops, and when. It only reads.
type startOrder struct {
	b *board
}

// oldStopsFirst reports whether a place has a running task that has to stop before another one starts there.
func (so *startOrder) oldStopsFirst(s *serviceInfo, p state.Place) bool {
	return slices.ContainsFunc(s.tasksIn(p), func(o *state.Task) bool {
		if !serves(o) || s.service == nil || s.service.Mode().Job() {
			return false
		}
		return updateConfig(s.service).Order != swarm.UpdateOrderStartFirst || so.stopsFirst(s, o) ||
			s.service.UpdateMessage().Note == reason.NoteInTheWay
	})
}

// awaitsOutgoing reports whether a task that is held at READY may start only after a task that still runs.
func (so *startOrder) awaitsOutgoing(s *serviceInfo, t *state.Task) bool {
	return t.DesiredState == swarm.TaskStateReady && outgoing(s.tasksIn(t.Place()), t) != nil &&
		so.oldStopsFirst(s, t.Place())
}

// stopsFirst reports whether a task that may still be running has to stop before a task of the service's current spec
// starts, because it has a kept unnamed volume.
func (so *startOrder) stopsFirst(s *serviceInfo, t *state.Task) bool {
	if s.revisions[t.SpecVersion] == nil || s.revision() == nil {
		return false
	}
	if t.NodeID == "" || state.Terminal(t.Status.State) || so.b.lost(t) {
		return false
	}
	return so.keepsUnnamed(so.b.nodes[t.NodeID], t)
}

// replacedFirst reports whether a task that has to leave its node is stopped only after its replacement runs.
func (so *startOrder) replacedFirst(s *serviceInfo, t *state.Task) bool {
	b := so.b
	if s.service == nil || s.service.Mode() != state.ModeReplicated {
		return false
	}
	if t.Status.State != swarm.TaskStateRunning || b.lost(t) || !b.onDrained(t) {
		return false
	}
	if disconnected(b.nodes[t.NodeID].node) || b.displaced(t) {
		return false
	}
	if !s.shouldRestart(t) || so.stopsFirst(s, t) {
		return false
	}
	if updateConfig(s.service).Order == swarm.UpdateOrderStartFirst {
		return true
	}
	return autoOrder(s.service) && so.stateless(s, t)
}

// startsBeside reports whether the automatic order starts the prepared task t while old still runs. If t was placed
// with the resources of old, it has to wait until old has freed them.
func (so *startOrder) startsBeside(s *serviceInfo, old, t *state.Task) bool {
	if !autoOrder(s.service) || !so.stateless(s, old) || !so.stateless(s, t) {
		return false
	}
	n := so.b.node(t.NodeID)
	if old.NodeID != t.NodeID || n.node == nil {
		return true
	}
	has := n.node.Description.Resources
	return len(s.revision().generic) == 0 && n.cpu <= has.NanoCPUs && n.memory <= has.MemoryBytes
}

// stateless reports whether a prepared task is known to have no data that another task could share or miss.
func (so *startOrder) stateless(s *serviceInfo, t *state.Task) bool {
	r := s.revisions[t.SpecVersion]
	if r == nil || !state.ObservedOf(t.Status).NoVolumes {
		return false
	}
	return state.WhyNotBeside(&r.Spec, r.Endpoint) == "" && !so.hasChangedVolume(r, t)
}

// hasChangedVolume reports whether a task's node has found data in a volume that had none when the task started.
func (so *startOrder) hasChangedVolume(r *revisionInfo, t *state.Task) bool {
	n := so.b.nodes[t.NodeID]
	if n == nil || n.node == nil {
		return false
	}
	return so.keepsUnnamed(n, t) || slices.ContainsFunc(state.WritableMounts(&r.Spec), func(m mount.Mount) bool {
		return state.IsSeeded(m) && isChanged(n.node, m)
	})
}

// keepsUnnamed reports whether a task has an unnamed volume that is kept for its successor. The two must not write to
// it at the same time.
func (so *startOrder) keepsUnnamed(n *nodeInfo, t *state.Task) bool {
	spec := &so.b.service(t.ServiceID).service.Spec
	hasCopies := spec.Labels[state.LabelUnnamedGeneration] != ""
	return slices.ContainsFunc(n.node.Paths, func(p state.DataPath) bool {
		replaceable := hasCopies && p.Unused
		return p.KeptFor(spec) && p.Slot == t.Slot && !replaceable
	})
}

// stopping reports whether a task of the place that should end may still run, for example one that an update has
// replaced before the replacement was lost.
func (so *startOrder) stopping(s *serviceInfo, p state.Place) bool {
	return slices.ContainsFunc(s.tasksIn(p), func(t *state.Task) bool {
		return ending(t) && !so.b.lost(t)
	})
}

// startAt returns when a task that is held at READY may run, as far as that is known: after the restart delay if its
// predecessor ended by itself, and after that one has stopped, but no later than after stopTimeout. If the engine is
// down and the predecessor could still write to a volume, there is no such limit.
func (so *startOrder) startAt(s *serviceInfo, t *state.Task) time.Time {
	b := so.b
	created := b.past(t.CreatedAt)
	at := created
	var before *state.Task
	for _, p := range s.tasksIn(t.Place()) {
		if p.ID == t.ID || live(p) || byAge(p, t) > 0 {
			continue
		}
		before = p
		if !state.Terminal(p.Status.State) && !b.lost(p) {
			at = later(at, b.past(heldSince(t)).Add(s.revisions[p.SpecVersion].stopTimeout()+so.signalDelay(s, p)))
			if so.stuck(p) {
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

// signalDelay returns for how long a node that is stopping may keep a task running for the task's dependents.
func (so *startOrder) signalDelay(s *serviceInfo, t *state.Task) time.Duration {
	n := so.b.nodeOfTask(t)
	if n == nil || !n.Leaving || disconnected(n) || len(so.b.view.TaskOrder(s.service).Dependents) == 0 {
		return 0
	}
	return state.OrderWait
}

// stuck reports whether a task cannot be stopped, because its engine is down, and cannot be ignored either.
func (so *startOrder) stuck(t *state.Task) bool {
	n := so.b.nodeOfTask(t)
	return n != nil && disconnected(n) && !so.b.severable(t)
}

// autoOrder reports whether the leader chooses the order of the service's present update or rollback.
func autoOrder(s *state.Service) bool {
	return state.AutoOrder(&s.Spec, inState(s, swarm.UpdateStateRollbackStarted))
}

// heldSince returns when the time begins that the predecessors of a held task have for stopping. updater.takeOver
// restarts it by setting AppliedAt.
func heldSince(t *state.Task) time.Time {
	if t.DesiredState != swarm.TaskStateReady {
		return t.CreatedAt
	}
	return later(t.CreatedAt, t.AppliedAt)
}
