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

// keptSlots returns the slots that have kept volumes on a node, according to its records.
func keptSlots(n *state.Node) (slots []state.VolumeUser) {
	for _, record := range n.Claims {
		if record.Kind == state.PathKept {
			slots = append(slots, state.VolumeUser{Service: record.Service, Slot: record.Slot})
		}
	}
	return slices.Compact(slots)
}

// hasKeptToMove reports whether a node is drained, and has kept volumes.
func hasKeptToMove(n *state.Node) bool { return drained(n) && len(keptSlots(n)) > 0 }

// keptVolumes returns the kept volumes with data that a slot has on a node, and that are in no set, nor about
// to join one. A volume with an engine's random name is left out: its node replaces it once its task has stopped.
func (p *Planner) keptVolumes(n *state.Node, slot state.VolumeUser) (names []string) {
	service := p.View.ServiceByName(slot.Service)
	if service == nil || service.PendingDelete {
		return nil
	}
	for _, path := range n.Paths {
		ofSlot := path.KeptFor(&service.Spec) && path.Slot == slot.Slot
		movable := state.IsKept(path.Volume) && n.Volume(path.Volume) != nil
		if !ofSlot || !movable {
			continue
		}
		isFree := p.View.VolumeSetOf(path.Volume) == nil && !p.willJoin(path.Volume, n, service)
		if path.KindFor(&service.Spec) != "" && isFree {
			names = append(names, path.Volume)
		}
	}
	return names
}

// unnamedSet returns a set without an ID for kept volumes of a slot.
func (p *Planner) unnamedSet(n *state.Node, slot state.VolumeUser, volumes []string) *state.VolumeSet {
	slot.Image = p.View.ServiceByName(slot.Service).Spec.TaskTemplate.ContainerSpec.Image
	return &state.VolumeSet{
		Unnamed: true, Holder: n.ID, Epoch: 1, Users: []state.VolumeUser{slot},
		Volumes: slices.Compact(slices.Sorted(slices.Values(volumes))),
	}
}

// planUnnamed creates the sets for kept volumes that have to begin a move, or are backed up.
func (p *Planner) planUnnamed(taken map[string]bool) {
	for _, n := range p.View.Nodes() {
		for _, slot := range keptSlots(n) {
			volumes := slices.DeleteFunc(p.keptVolumes(n, slot), func(name string) bool { return taken[name] })
			if len(volumes) == 0 || !ready(n) || p.hasKeptSet(n, slot) {
				continue
			}
			s := p.unnamedSet(n, slot, volumes)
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
	services := p.services(s)
	if len(services) == 0 {
		return
	}
	holder := p.View.Node(s.Holder)
	target, stays := p.otherData(s, services[0])
	if stays || (target == "" && !drained(holder)) {
		return
	}
	p.plan.Tasks = true // one that ends may make room
	elsewhere := func(t *state.Task) bool { return t.NodeID != "" && t.NodeID != s.Holder }
	if slices.ContainsFunc(p.slotTasks(s), elsewhere) || !p.leftBehind(s).Empty() {
		return
	}
	target = cmp.Or(target, p.sharersNode(s, services[0]))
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

// namedVolumes returns the volumes that the slot of an unnamed set mounts by name.
func (p *Planner) namedVolumes(s *state.VolumeSet, service *state.Service) []string {
	t := &state.Task{ServiceID: service.ID, ServiceName: service.Spec.Name, NodeID: s.Holder, Slot: s.Users[0].Slot}
	return state.TaskVolumes(t, service.Spec.TaskTemplate.ContainerSpec, service.Spec.Labels,
		p.View.Node(s.Holder).Description)
}

// otherData returns the node to which the other volumes of an unnamed set's slot have moved. stays is set if they tie
// the task to the holder for now. The set follows only a finished move, because a move that is under way may still
// fail.
func (p *Planner) otherData(s *state.VolumeSet, service *state.Service) (movedTo string, stays bool) {
	holder := p.View.Node(s.Holder)
	named := p.namedVolumes(s, service)
	task := &state.Task{ServiceName: service.Spec.Name, Slot: s.Users[0].Slot}
	for _, name := range append(named, keptInSets(p.View.VolumeSets(), task, named)...) {
		set := p.View.VolumeSetOf(name)
		if set != nil && set.Holder != s.Holder {
			return set.Holder, false
		}
		v := holder.Volume(name)
		hasData := v != nil && !v.Unchanged
		if set != nil || hasData {
			return "", true
		}
	}
	for _, o := range p.View.VolumeSets() {
		sameSlot := o.ID != s.ID && o.MovesWith(&state.Task{ServiceName: service.Spec.Name, Slot: s.Users[0].Slot})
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

// sharersNode returns the node to which the tasks go that share an unchanged volume with an unnamed set's slot, or "".
func (p *Planner) sharersNode(s *state.VolumeSet, service *state.Service) string {
	named := p.namedVolumes(s, service)
	if len(named) == 0 || !state.SharesVolumes(&service.Spec) {
		return ""
	}
	for _, name := range named {
		for _, at := range p.places[name] {
			n := p.View.Node(at.node)
			if n == nil || n.ID == s.Holder {
				continue
			}
			if state.SharesVolumes(&at.service.Spec) && p.cannotRun(s, n, ignoreRoom).Empty() {
				return n.ID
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
	for _, slot := range keptSlots(n) {
		service := p.View.ServiceByName(slot.Service)
		kept := func(path state.DataPath) bool {
			return path.Volume == volume && path.Slot == slot.Slot && path.KeptFor(&service.Spec)
		}
		if service != nil && !service.PendingDelete && slices.ContainsFunc(n.Paths, kept) {
			s := p.unnamedSet(n, slot, append(p.keptVolumes(n, slot), volume))
			s.ID = p.NewID()
			return s
		}
	}
	return nil
}
