package sleep

import (
	"cmp"
	"slices"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched/constraint"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

const (
	// guessedMemory stands for the memory of a task that was not measured.
	guessedMemory = 64 << 20
	// leastAwake is how long a stack stays awake after a start, a deploy or a job, even if another one needs its room.
	leastAwake = 5 * time.Second
	// A task has taken its memory when it has run for growthTime, or has made no progress towards that for stallTime.
	growthTime = 5 * time.Second
	stallTime  = time.Minute
)

// part is a task that a stack has, or gets when it wakes up.
type part struct {
	service *state.Service
	// task runs, or is the last one of its place. isOnly is set if the service has no other place.
	task   *state.Task
	isOnly bool
	// node is where it runs, or is expected.
	node string
	// uses is the memory that it has now, and needs what it may come to have, in bytes.
	uses, needs int64
}

// parts returns the stack's tasks.
func (st *stack) parts() (parts []part) {
	for _, s := range st.services {
		tasks := slices.DeleteFunc(currentTasks(st.view.TasksByService(s.ID)), func(t *state.Task) bool {
			isResumed := t.Stopped && t.Status.State != swarm.TaskStateComplete
			return !isLive(t) && !isResumed
		})

		for _, t := range tasks {
			p := part{service: s, task: t, isOnly: len(tasks) == 1 && !s.Mode().PerNode(), node: t.NodeID}
			if isPlaced := isLive(t) && t.NodeID != ""; !isPlaced && s.Sleep.Phase == state.SleepWaking {
				p.node = cmp.Or(s.Sleep.Node, t.NodeID)
			}

			p.needs = cmp.Or(s.Sleep.Memory, guessedMemory)
			if used, isMeasured := st.loadOf(t); isMeasured && isLive(t) && !s.IsStopped() {
				p.uses, p.needs = cmp.Or(used.Memory, guessedMemory), s.Sleep.Memory
			}
			parts = append(parts, p)
		}
	}
	return parts
}

func (st *stack) loadOf(t *state.Task) (_ TaskLoad, isMeasured bool) {
	load := st.usage.Loads[t.NodeID]
	if load == nil {
		return TaskLoad{}, false
	}

	used, isMeasured := load.Tasks[t.ID]
	return used, isMeasured
}

// rememberMemory records the most that one of a service's tasks has used.
func (st *stack) rememberMemory(s *state.Service) {
	var most int64
	for _, t := range st.view.TasksByService(s.ID) {
		used, _ := st.loadOf(t)
		most = max(most, used.Peak)
	}

	if most > 0 && feature.SleepMemory.At(st.view.Level()) {
		s.Sleep.Memory = most
	}
}

// nodesFor returns the nodes on which a part of a sleeping stack can start, beginning with its last one. It names
// another one only if that is like the last, and nothing ties the task to a machine.
func (st *stack) nodesFor(p part) (nodes []string) {
	last := st.view.Node(p.node)
	spec := &p.service.Spec.TaskTemplate

	var constraints constraint.List
	if spec.Placement != nil {
		constraints = constraint.Parse(spec.Placement.Constraints)
	}
	takesIt := func(n *state.Node) bool {
		isReady := n != nil && n.Status.State == swarm.NodeStateReady && !n.Leaving
		return isReady && n.Spec.Availability == swarm.NodeAvailabilityActive && constraints.Match(n)
	}

	if takesIt(last) {
		nodes = append(nodes, last.ID)
	}
	if p.service.Mode().PerNode() || (len(nodes) > 0 && !isFreeToMove(p, last)) {
		return nodes
	}

	for _, n := range st.view.Nodes() {
		isLikeLast := last == nil || isAlike(n, last)
		if n != last && takesIt(n) && isLikeLast {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes
}

func isFreeToMove(p part, from *state.Node) bool {
	spec := &p.service.Spec.TaskTemplate
	isKept := func(path state.DataPath) bool { return path.KeptFor(&p.service.Spec) }
	if !p.isOnly || spec.ContainerSpec == nil || slices.ContainsFunc(from.Paths, isKept) {
		return false
	}

	hasReservations := spec.Resources != nil && spec.Resources.Reservations != nil
	hasPreferences := spec.Placement != nil && len(spec.Placement.Preferences) > 0
	isOnMachine := func(m mount.Mount) bool { return m.Type != mount.TypeTmpfs }
	return !hasReservations && !hasPreferences && !slices.ContainsFunc(spec.ContainerSpec.Mounts, isOnMachine)
}

func isAlike(a, b *state.Node) bool {
	return a.Description.Platform == b.Description.Platform &&
		state.RuntimeOf(&a.Description).Name == state.RuntimeOf(&b.Description).Name
}

// staysAsleep reports whether the stack is asleep, and has not decided to wake up.
func (st *stack) staysAsleep() bool { return st.has(state.SleepAsleep) && len(st.ops) == 0 }

// canMakeRoom reports whether the stack may sleep before its time: it has no client, no work and no busy task.
func (st *stack) canMakeRoom() bool {
	_, hasClient := st.client()
	hasPhase := func(s *state.Service) bool { return s.Sleep.Phase != "" }
	if hasClient || !st.usage.Complete || slices.ContainsFunc(st.services, hasPhase) {
		return false
	}
	if st.now.Sub(st.lastWork()) < leastAwake || !st.isAtRest() {
		return false
	}

	return !slices.ContainsFunc(st.parts(), func(p part) bool {
		used, _ := st.loadOf(p.task)
		return st.usage.Loads[p.node] != nil && !used.Quiet && !st.isDisplaced(p.task)
	})
}

// isStuck reports whether the stack stays awake until somebody repairs it.
func (st *stack) isStuck() bool {
	fails := func(t *state.Task) bool {
		hasFailed := t.Status.State == swarm.TaskStateFailed || t.Status.State == swarm.TaskStateRejected
		return hasFailed || (isStarting(t) && (t.Crashes > 0 || t.Status.Err != ""))
	}

	return slices.ContainsFunc(st.services, func(s *state.Service) bool {
		u := s.UpdateStatus
		isPaused := u != nil && (u.State == swarm.UpdateStatePaused || u.State == swarm.UpdateStateRollbackPaused)
		isFailing := !s.Mode().Job() && slices.ContainsFunc(currentTasks(st.view.TasksByService(s.ID)), fails)
		return s.Sleep.Phase == "" && (isPaused || isFailing || st.view.PathLostInStop(s) != "")
	})
}

// isDisplaced reports whether a task is on its way to replace one that has lost its node. Nothing is wrong with it, and
// it has no work yet.
func (st *stack) isDisplaced(t *state.Task) bool {
	findsNoNode := t.NodeID == "" && t.Status.Err != ""
	return isStarting(t) && !findsNoNode && replacesLostTask(st.view, t)
}

// replacesLostTask reports whether a task follows one that no crash, update or stop of the stack has ended.
func replacesLostTask(view state.View, t *state.Task) bool {
	if t.Crashes > 0 {
		return false
	}

	var before *state.Task
	for _, other := range view.TasksByService(t.ServiceID) {
		isEarlier := other.Place() == t.Place() && other.CreatedAt.Before(t.CreatedAt)
		if isEarlier && (before == nil || other.CreatedAt.After(before.CreatedAt)) {
			before = other
		}
	}
	return before != nil && !before.Stopped && before.SpecVersion == t.SpecVersion &&
		before.Status.State != swarm.TaskStateFailed && before.Status.State != swarm.TaskStateRejected
}

// isReturning reports whether a task that never sleeps has yet to take its memory again, after a reboot or a failover.
func isReturning(view state.View, t *state.Task, now time.Time) bool {
	isGrowing := now.Sub(t.RunningAt) < growthTime
	if isStarting(t) {
		isGrowing = t.AppliedAt.IsZero() || now.Sub(t.AppliedAt) < stallTime // zero until its node has accepted it
	}
	if !isLive(t) || !isGrowing {
		return false
	}

	s := view.Service(t.ServiceID)
	return s != nil && s.SleepAfter() == 0 && t.IsReplica() && replacesLostTask(view, t)
}

func isStarting(t *state.Task) bool { return isLive(t) && t.Status.State != swarm.TaskStateRunning }

// isGrowing reports whether one of the stack's tasks is about to take memory on a node.
func (st *stack) isGrowing() bool {
	return slices.ContainsFunc(st.parts(), func(p part) bool { return isStarting(p.task) && p.node != "" })
}

// lastUse returns when the stack's last client has left, or when it has last done other work.
func (st *stack) lastUse() time.Time {
	last := st.lastWork()
	for _, s := range st.services {
		if left := st.usage.Idle[s.ID]; left.After(last) {
			last = left
		}
	}
	return last
}
