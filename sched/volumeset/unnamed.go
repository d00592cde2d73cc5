package volumeset

import (
	"cmp"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A kept volume is an unnamed volume that a slot keeps for its next task. Nobody has chosen its node, so it follows its
// task: off a drained node, and after the task's named volumes. It moves in a set of its own (state.VolumeSet.Unnamed),
// which ends after the move. kept.go has the kept volumes that join the set of the named ones instead.

// hasKeptToMove reports whether a node is drained, and has claims on kept volumes.
func hasKeptToMove(n *state.Node) bool {
	return drained(n) && slices.ContainsFunc(n.Claims, func(c state.Claim) bool { return c.Kind == state.PathKept })
}

// takesKeptAlong reports whether a replica's kept volumes follow its task. Those of a service that does not wait for
// its data stay on their node.
func takesKeptAlong(r *state.Replica) bool {
	waits, _ := state.WaitsForVolumes(r.Service)
	return waits && len(r.Kept) > 0
}

// replicaOf returns the slot of an unnamed set on its holder, or nil if the service is gone.
func (p *Planner) replicaOf(s *state.VolumeSet) *state.Replica {
	service := p.View.ServiceByName(s.Users[0].Service)
	if service == nil {
		return nil
	}
	return p.usage.ReplicaOn(service, s.Users[0].Slot, p.View.Node(s.Holder))
}

// freeKept returns a replica's kept volumes with data that are in no set, nor about to join one. A volume with an
// engine's random name is left out: its node replaces it once its task has stopped.
func (p *Planner) freeKept(r *state.Replica) (names []string) {
	for _, path := range r.Kept {
		isMovable := state.IsKept(path.Volume) && r.Node.Volume(path.Volume) != nil
		isFree := p.View.VolumeSetOf(path.Volume) == nil && !p.willJoin(r, path.Volume)
		if isMovable && isFree && path.KindFor(&r.Service.Spec) != "" {
			names = append(names, path.Volume)
		}
	}
	return names
}

// unnamedSet returns a set without an ID for kept volumes of a replica.
func unnamedSet(r *state.Replica, volumes []string) *state.VolumeSet {
	spec := &r.Service.Spec
	return &state.VolumeSet{
		Unnamed: true, Holder: r.Node.ID, Epoch: 1,
		Users:   []state.VolumeUser{{Service: spec.Name, Slot: r.Slot, Image: spec.TaskTemplate.ContainerSpec.Image}},
		Volumes: slices.Compact(slices.Sorted(slices.Values(volumes))),
	}
}

// planUnnamed creates the sets for kept volumes that have to begin a move, or are backed up.
func (p *Planner) planUnnamed(taken map[string]bool) {
	for _, n := range p.View.Nodes() {
		for _, r := range p.replicas[n.ID] {
			if !ready(n) || !takesKeptAlong(r) {
				continue
			}

			volumes := slices.DeleteFunc(p.freeKept(r), func(name string) bool { return taken[name] })
			if len(volumes) == 0 || p.hasKeptSet(r) {
				continue
			}

			s := unnamedSet(r, volumes)
			p.backUpKept(s)
			p.followTask(s)
			if s.Change != nil || s.BackupOnly {
				s.ID = p.NewID()
				p.plan.Batches = append(p.plan.Batches, []state.Op{{Action: state.Create, Object: s}})
			}
		}
	}
}

// stepUnnamed is step for an unnamed set that is not moving.
func (p *Planner) stepUnnamed(s *state.VolumeSet) (others []state.Op) {
	if p.handKeptOver(s) {
		return nil
	}

	p.backUpKept(s)
	if s.BackupOnly {
		p.adjustKept(s)
	}
	s.Caches = len(s.Volumes) > 0 && s.HasOnlyCaches(p.View.Node(s.Holder))

	switch holder := p.View.Node(s.Holder); {
	case len(s.Volumes) == 0:
	case holder == nil && !s.Arriving && !s.BackupOnly:
		dissolve(s)
	case !holder.Answers():
		return p.react(s)
	case ready(holder) && !s.Arriving && hasAll(holder, s.Volumes):
		p.followTask(s)
	}
	return nil
}

// followTask begins the move of an unnamed set if its task has to leave the holder.
func (p *Planner) followTask(s *state.VolumeSet) {
	r := p.replicaOf(s)
	if r == nil {
		return
	}
	holder := r.Node
	target, stays := p.otherData(s, r)
	if stays || (target == "" && !drained(holder)) {
		return
	}
	p.plan.Tasks = true // one that ends may make room
	elsewhere := func(t *state.Task) bool { return t.NodeID != "" && t.NodeID != s.Holder }
	if slices.ContainsFunc(p.slotTasks(s), elsewhere) || !p.leftBehind(s).Empty() {
		return
	}
	target = cmp.Or(target, p.sharersNode(s, r))
	var why []reason.Message
	for _, n := range p.candidates(s) {
		if target != "" && n.ID != target {
			continue
		}
		no := cmp.Or(p.cannotHold(s, n), p.resting(s, n.ID, retryDrain))
		if no.Empty() {
			p.begin(s, state.ChangeMove, n.ID)
			p.leaving[s.Holder] = n.ID
			return
		}
		why = append(why, reason.Sprintf("%s %s", n.Name(), no))
	}
	p.problem(s, "cannot leave node %s with its task: %s", holder.Name(), reasons(why, "the swarm has no other node"))
}

// slotTasks returns the tasks that should run in the slot of an unnamed set, and have not ended.
func (p *Planner) slotTasks(s *state.VolumeSet) (tasks []*state.Task) {
	for _, service := range p.services(s) {
		for _, t := range p.View.TasksByService(service.ID) {
			if s.MovesWith(t) && shouldRun(t) {
				tasks = append(tasks, t)
			}
		}
	}
	return tasks
}

func shouldRun(t *state.Task) bool {
	return state.Rank(t.DesiredState) <= state.Rank(swarm.TaskStateComplete) && !t.Unreachable &&
		!state.Terminal(t.Status.State)
}

// awaited reports whether a task has yet to follow an unnamed set to its holder. Until then, only the set says where
// the volumes are.
func (p *Planner) awaited(s *state.VolumeSet) bool {
	if !s.Unnamed || s.Epoch == 1 {
		return false
	}
	p.plan.Tasks = true
	return p.awaitsStart(s) || slices.ContainsFunc(p.slotTasks(s), func(t *state.Task) bool { return t.NodeID == "" })
}

// awaitsStart reports whether the slot of an unnamed set has had no task since its stack was stopped.
func (p *Planner) awaitsStart(s *state.VolumeSet) bool {
	var last *state.Task
	for _, service := range p.services(s) {
		for _, t := range p.View.TasksByService(service.ID) {
			if s.MovesWith(t) && (last == nil || t.Version.Index > last.Version.Index) {
				last = t
			}
		}
	}
	return last != nil && last.Stopped && last.DesiredState == swarm.TaskStateShutdown
}

// namedVolumes returns the local volumes that a replica mounts by name, including those that are named after its node.
func namedVolumes(r *state.Replica) []string {
	spec := &r.Service.Spec
	t := &state.Task{ServiceID: r.Service.ID, ServiceName: spec.Name, NodeID: r.Node.ID, Slot: r.Slot}
	return state.TaskVolumes(t, spec.TaskTemplate.ContainerSpec, spec.Labels, r.Node.Description)
}

// otherData returns the node to which the other volumes of an unnamed set's replica have moved. stays is set if they
// tie the task to the holder for now. The set follows only a finished move, because a move that is under way may still
// fail.
func (p *Planner) otherData(s *state.VolumeSet, r *state.Replica) (movedTo string, stays bool) {
	if sets := p.setsOf(r); len(sets) > 0 && sets[0].Holder != s.Holder {
		return sets[0].Holder, false
	}

	hasData := func(name string) bool { return p.usage.Find(s.Holder, name).IsWritten() }
	if p.namedSetOf(r) != nil || slices.ContainsFunc(namedVolumes(r), hasData) {
		return "", true
	}

	for _, o := range p.View.VolumeSets() {
		sameSlot := o.ID != s.ID && o.MovesWith(&state.Task{ServiceName: r.Service.Spec.Name, Slot: r.Slot})
		if !sameSlot {
			continue
		}
		if o.Change != nil {
			return "", true
		}
		if o.Holder != s.Holder && o.Last != nil && o.Last.From == s.Holder {
			return o.Holder, false
		}
	}
	return "", false
}

// sharersNode returns the node to which the tasks go that share an unchanged volume with an unnamed set's replica, or
// "".
func (p *Planner) sharersNode(s *state.VolumeSet, r *state.Replica) string {
	if len(r.Named) == 0 || !state.SharesVolumes(&r.Service.Spec) {
		return ""
	}
	for _, name := range r.Named {
		for _, o := range p.mounters[name] {
			hasGone := runsElsewhere(o, s.Holder) && state.SharesVolumes(&o.Service.Spec)
			if hasGone && p.cannotRun(s, o.Node, ignoreRoom).Empty() {
				return o.Node.ID
			}
		}
	}
	for _, o := range p.View.VolumeSets() {
		if o.Unnamed && o.Change != nil && o.Change.From == s.Holder {
			return o.Change.To
		}
	}
	return p.leaving[s.Holder]
}

// keptSet returns the set that moves a volume of a node, if a slot keeps that volume. Otherwise it returns nil.
func (p *Planner) keptSet(n *state.Node, volume string) *state.VolumeSet {
	for _, r := range p.replicas[n.ID] {
		if takesKeptAlong(r) && keeps(r, volume) {
			s := unnamedSet(r, append(p.freeKept(r), volume))
			s.ID = p.NewID()
			return s
		}
	}
	return nil
}
