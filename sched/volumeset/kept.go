package volumeset

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A kept volume that its slot never starts without (state.NeededUnnamed) counts like a named one. It joins the set of
// the service's other volumes, so that all are copied at one instant, and fail over together. If the service asks for
// copies and has no other volume, it begins such a set. unnamed.go has the sets of all other kept volumes.

// keptInSets returns the kept volumes of a task's slot that count like named ones, apart from those that it names.
func keptInSets(sets []*state.VolumeSet, t *state.Task, named []string) (kept []string) {
	for _, s := range sets {
		kept = append(kept, s.KeptOf(t)...)
	}
	return slices.DeleteFunc(kept, func(name string) bool { return slices.Contains(named, name) })
}

// addKeptPlace records that a slot mounts a kept volume which is joining a set.
func (p *Planner) addKeptPlace(service *state.Service, d state.Data, holder *state.Node) {
	if len(p.places[d.Volume]) > 0 {
		return
	}

	at := &place{service: service, slot: d.Slot, node: holder.ID}
	for _, name := range slotVolumes(service, d.Slot) {
		for _, other := range p.places[name] {
			if other.service == service && other.slot == d.Slot {
				at = other
			}
		}
	}

	at.volumes = append(at.volumes, d.Volume)
	p.places[d.Volume] = []*place{at}
}

// slotVolumes returns the volumes that a slot mounts by name.
func slotVolumes(service *state.Service, slot int) []string {
	t := &state.Task{ServiceID: service.ID, ServiceName: service.Spec.Name, Slot: slot}
	return state.TaskVolumes(t, service.Spec.TaskTemplate.ContainerSpec, service.Spec.Labels, swarm.NodeDescription{})
}

// usesSet reports whether a slot mounts a volume of a set that is not Unnamed.
func usesSet(service *state.Service, slot int, s *state.VolumeSet) bool {
	if s.Unnamed || s.InPlace {
		return false
	}

	hasNamed := slices.ContainsFunc(slotVolumes(service, slot),
		func(name string) bool { return slices.Contains(s.Volumes, name) })
	return hasNamed || len(s.KeptOf(&state.Task{ServiceName: service.Spec.Name, Slot: slot})) > 0
}

// missingKept returns the kept volumes on its holder that belong in a set, and are not in it.
func (p *Planner) missingKept(s *state.VolumeSet, service *state.Service) []state.Data {
	return slices.DeleteFunc(state.NeededUnnamed(&service.Spec, p.View.Node(s.Holder)), func(d state.Data) bool {
		return slices.Contains(s.Volumes, d.Volume) || !usesSet(service, d.Slot, s)
	})
}

// canJoin reports whether a node's kept volume may join a set. One with an engine's random name may not: its node
// replaces it once its task has stopped.
func (p *Planner) canJoin(volume string, n *state.Node, taken map[string]bool) bool {
	isFree := !taken[volume] && p.View.VolumeSetOf(volume) == nil
	return isFree && state.IsKept(volume) && n.Volume(volume) != nil
}

// joinKept adds the kept volumes of a set's users, if they are accepted.
func (p *Planner) joinKept(s *state.VolumeSet, taken map[string]bool, accept func(*state.Service, state.Data) bool) {
	holder := p.View.Node(s.Holder)
	for _, service := range p.services(s) {
		for _, d := range p.missingKept(s, service) {
			if p.canJoin(d.Volume, holder, taken) && accept(service, d) {
				s.Volumes = append(s.Volumes, d.Volume)
				taken[d.Volume] = true
				p.addKeptPlace(service, d, holder)
			}
		}
	}
	slices.Sort(s.Volumes)
}

// releaseKept removes the kept volumes that their slots have left, as after a renewal. The last volume stays, so that
// its successor continues the set.
func (p *Planner) releaseKept(s *state.VolumeSet) {
	holder := p.View.Node(s.Holder)
	if holder == nil {
		return
	}

	rest := slices.DeleteFunc(slices.Clone(s.Volumes), func(name string) bool { return p.isLeft(name, holder) })
	if len(rest) > 0 && len(rest) < len(s.Volumes) && p.atRest(s) {
		s.Volumes = rest
	}
}

// isLeft reports whether a node's volume was kept for a slot whose tasks no longer get it, and nothing mounts by name.
func (p *Planner) isLeft(volume string, n *state.Node) bool {
	i := slices.IndexFunc(n.Paths, func(path state.DataPath) bool { return path.Volume == volume })
	if i < 0 || !state.IsKept(volume) || len(p.places[volume]) == 0 {
		return false
	}

	return !slices.ContainsFunc(p.places[volume], func(at *place) bool {
		return n.Paths[i].KeptFor(&at.service.Spec) || slices.Contains(slotVolumes(at.service, at.slot), volume)
	})
}

// namedSetOn returns a set on a node that is not Unnamed, and that a slot uses. Otherwise it returns nil.
func (p *Planner) namedSetOn(n *state.Node, service *state.Service, slot int) *state.VolumeSet {
	for _, s := range p.View.VolumeSets() {
		if s.Holder == n.ID && usesSet(service, slot, s) {
			return s
		}
	}
	return nil
}

// planKept creates the sets of services that ask for copies, and have their data only in kept volumes.
func (p *Planner) planKept(taken map[string]bool) {
	for _, service := range slices.DeleteFunc(p.View.Services(), func(s *state.Service) bool { return !asks(s) }) {
		for _, n := range p.View.Nodes() {
			for _, d := range state.NeededUnnamed(&service.Spec, n) {
				isAlone := len(slotVolumes(service, d.Slot)) == 0 && !p.hasSet(service, d.Slot)
				if !isAlone || !ready(n) || !p.canJoin(d.Volume, n, taken) {
					continue
				}

				p.addKeptPlace(service, d, n)
				p.create(p.newSet(n, d.Volume, taken), taken)
			}
		}
	}
}

// hasSet reports whether a slot uses a set that is not Unnamed, on any node.
func (p *Planner) hasSet(service *state.Service, slot int) bool {
	return slices.ContainsFunc(p.View.VolumeSets(), func(s *state.VolumeSet) bool { return usesSet(service, slot, s) })
}

// willJoin reports whether a kept volume of a node is about to join a set that is not Unnamed.
func (p *Planner) willJoin(volume string, n *state.Node, service *state.Service) bool {
	needed := state.NeededUnnamed(&service.Spec, n)
	i := slices.IndexFunc(needed, func(d state.Data) bool { return d.Volume == volume })
	if i < 0 {
		return false
	}

	s := p.namedSetOn(n, service, needed[i].Slot)
	return s != nil && s.Change == nil && s.Policy.Active()
}

// handKeptOver ends the separate life of the kept volumes in an unnamed set, once they are to be replicated. It reports
// whether it has changed the set. Until then, a set that backs them up stays, because it has their snapshots.
func (p *Planner) handKeptOver(s *state.VolumeSet) bool {
	holder, services := p.View.Node(s.Holder), p.services(s)
	if len(services) == 0 {
		return false
	}

	needed := state.NeededUnnamed(&services[0].Spec, holder)
	isNeeded := func(name string) bool {
		return slices.ContainsFunc(needed, func(d state.Data) bool { return d.Volume == name })
	}
	if !slices.ContainsFunc(s.Volumes, isNeeded) {
		return false
	}

	slot := s.Users[0].Slot
	named := p.namedSetOn(holder, services[0], slot)
	joinsNamed := named != nil && named.Replicated() && named.Change == nil && named.Open()
	isAlone := asks(services[0]) && len(slotVolumes(services[0], slot)) == 0 && !p.hasSet(services[0], slot)
	if (!joinsNamed && !isAlone) || !p.atRest(s) || p.awaited(s) {
		return false
	}

	if isAlone { // the set goes on, with its snapshots
		s.Volumes = slices.DeleteFunc(s.Volumes, func(name string) bool { return !isNeeded(name) })
		s.Unnamed = false
		return true
	}

	s.Volumes = slices.DeleteFunc(s.Volumes, isNeeded)
	if len(s.Volumes) == 0 {
		dissolve(s)
	}
	return true
}

// whyIncomplete returns why the tasks of a set would lack some of their data after a failover, or nothing.
func (p *Planner) whyIncomplete(s *state.VolumeSet) reason.Message {
	holder := p.View.Node(s.Holder)
	if holder == nil { // the tasks wait for what was lost with it
		return reason.Message{}
	}

	for _, service := range p.services(s) {
		if why := p.lackedBy(s, service, holder); !why.Empty() {
			return reason.Sprintf("service %s %s", service.Spec.Name, why)
		}
	}
	return reason.Message{}
}

// lackedBy is whyIncomplete for one service, as text that follows its name.
func (p *Planner) lackedBy(s *state.VolumeSet, service *state.Service, holder *state.Node) reason.Message {
	for _, dir := range state.DirectoriesOf(service, holder) {
		if !dir.IsCacheFor(service.Spec.TaskTemplate.ContainerSpec) {
			return reason.Sprintf("also has files in the directory %s, which is in no copy: make that a volume, or "+
				"set the label %s=true if every node has the files that matter", reason.Private(dir.Path),
				state.LabelSharedBinds)
		}
	}

	for _, d := range p.missingKept(s, service) {
		switch {
		case !state.IsKept(d.Volume):
			return reason.Sprintf("also has files in %s, which are copied once its task has been restarted", d.Target)
		case !holder.Answers():
			return reason.Sprintf("also has files in %s, which are in no copy yet", d.Target)
		}
	}

	_, mayStartEmpty := state.WaitForUnnamed(&service.Spec)
	for _, path := range holder.Paths {
		switch {
		case path.HidesVolume(&service.Spec):
			return whyHidden(path)
		case !mayStartEmpty && path.IsUnreported(&service.Spec, holder) && usesSet(service, path.Slot, s):
			return reason.Sprintf("has just begun to write to %s, which is in no copy yet", path.Path)
		}
	}
	return reason.Message{}
}

// whyHidden describes a path with state.DataPath.HidesVolume, as text that follows the name of its service.
func whyHidden(path state.DataPath) reason.Message {
	return reason.Sprintf("has its files in %s in an unnamed volume that ends with its task: give it the label %s=true",
		path.Path, state.LabelKeepUnnamed)
}
