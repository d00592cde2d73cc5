package volumeset

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// The swarm's backup also covers kept volumes: the unnamed volumes that a slot keeps for its next task. Their set
// (state.VolumeSet.Unnamed) then has a policy, and lasts as long as the slot uses them.

// backsUpKept reports whether the swarm's backup is meant for the kept volumes of a service.
func (p *Planner) backsUpKept(s *state.Service) bool {
	return wants(s, state.Data{Kind: state.DataUnnamed}) && !state.Spreads(s, "")
}

// backUpKept gives an unnamed set the policy of the swarm's backup, or none if that is not meant for it.
func (p *Planner) backUpKept(s *state.VolumeSet) {
	s.Policy, s.OffSiteSecret = state.CopyPolicy{}, ""
	for _, service := range p.services(s) {
		if p.storeID() != "" && p.backsUpKept(service) {
			s.Policy = state.BackupPolicy(service.Spec.Labels)
			s.OffSiteSecret = p.storeID()
			s.BackupOnly = true
			s.OwnKey = true
			s.Users[0].Image = service.Spec.TaskTemplate.ContainerSpec.Image
			s.Users[0].Before = service.Spec.Labels[state.LabelVolumeBefore]
		}
	}
}

// hasKeptSet reports whether the kept volumes of a replica will join a set that exists.
func (p *Planner) hasKeptSet(r *state.Replica) bool {
	task := &state.Task{ServiceName: r.Service.Spec.Name, Slot: r.Slot}
	return slices.ContainsFunc(p.View.VolumeSets(),
		func(s *state.VolumeSet) bool { return s.BackupOnly && s.Holder == r.Node.ID && s.MovesWith(task) })
}

// adjustKept keeps an unnamed set that is BackupOnly up to date, and dissolves one that has nothing left to back up.
func (p *Planner) adjustKept(s *state.VolumeSet) {
	holder, r := p.View.Node(s.Holder), p.replicaOf(s)
	s.Keepers = slices.DeleteFunc(s.Keepers, func(id string) bool { return p.View.Node(id) == nil })
	if holder == nil && !s.Arriving {
		hasNode := func(t *state.Task) bool { return p.View.Node(t.NodeID) != nil }
		if slices.ContainsFunc(p.slotTasks(s), hasNode) || !s.Policy.Active() {
			dissolve(s)
		}
		return
	}
	if !p.atRest(s) || p.awaited(s) {
		return
	}
	s.Last = nil // from now on, the task follows its claims again
	if r == nil || !p.backsUpKept(r.Service) {
		dissolve(s)
		return
	}
	s.Volumes = slices.DeleteFunc(s.Volumes, func(name string) bool {
		awaitsRestore := holder.Volume(name) == nil && s.IsAwaitedBy(&r.Service.Spec)
		return !awaitsRestore && !keeps(r, name)
	})
	s.Volumes = slices.Sorted(slices.Values(append(s.Volumes, p.freeKept(r)...)))
	s.Volumes = slices.Compact(s.Volumes)
	if len(s.Volumes) == 0 {
		dissolve(s)
		return
	}
	p.chooseKeepers(s) // it retires the former holder
	s.Copies = slices.DeleteFunc(s.Copies, func(c state.VolumeCopy) bool {
		return c.Node != state.OffSite && c.Node != s.Holder && !slices.Contains(s.Keepers, c.Node)
	})
}
