package volumeset

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A kept volume that its slot never starts without (state.Replica.Needed) counts like a named one. It joins the set of
// the service's other volumes, so that all are copied at one instant, and fail over together. If the service asks for
// copies and has no other volume, it begins such a set. unnamed.go has the sets of all other kept volumes.

// keeps reports whether a volume is one of a replica's kept volumes.
func keeps(r *state.Replica, volume string) bool {
	return slices.ContainsFunc(r.Kept, func(path state.DataPath) bool { return path.Volume == volume })
}

// needs reports whether a volume is a kept one without which a replica never starts.
func needs(r *state.Replica, volume string) bool {
	return slices.ContainsFunc(r.Needed(), func(path state.DataPath) bool { return path.Volume == volume })
}

// setsOf returns the sets with a replica's Volumes that are not Unnamed, on any node.
func (p *Planner) setsOf(r *state.Replica) (sets []*state.VolumeSet) {
	for _, name := range r.Volumes {
		if s := p.View.VolumeSetOf(name); s != nil && !s.Unnamed {
			sets = append(sets, s)
		}
	}
	return sets
}

// namedSetOf returns the first of a replica's sets that is on its node, or nil.
func (p *Planner) namedSetOf(r *state.Replica) *state.VolumeSet {
	for _, s := range p.setsOf(r) {
		if s.Holder == r.Node.ID {
			return s
		}
	}
	return nil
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
	path, mounters := p.usage.Find(n.ID, volume).Path, p.mounters[volume]
	if path == nil || !state.IsKept(volume) || len(mounters) == 0 {
		return false
	}

	return !slices.ContainsFunc(mounters,
		func(r *state.Replica) bool { return path.KeptFor(&r.Service.Spec) || slices.Contains(r.Named, volume) })
}

// willJoin reports whether a kept volume of a replica is about to join a set that is not Unnamed.
func (p *Planner) willJoin(r *state.Replica, volume string) bool {
	s := p.namedSetOf(r)
	return s != nil && s.Change == nil && s.Policy.Active() && needs(r, volume)
}

// handKeptOver ends the separate life of the kept volumes in an unnamed set, once they are to be replicated. It reports
// whether it has changed the set. Until then, a set that backs them up stays, because it has their snapshots.
func (p *Planner) handKeptOver(s *state.VolumeSet) bool {
	r := p.replicaOf(s)
	isNeeded := func(name string) bool { return needs(r, name) }
	if r == nil || !slices.ContainsFunc(s.Volumes, isNeeded) {
		return false
	}

	named := p.namedSetOf(r)
	joinsNamed := named != nil && named.Replicated() && named.Change == nil && named.Open()
	isAlone := replicaAsks(r) && len(r.Named) == 0 && len(p.setsOf(r)) == 0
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

	for _, path := range p.missingKept(s, service) {
		switch {
		case !state.IsKept(path.Volume):
			return reason.Sprintf("also has files in %s, which are copied once its task has been restarted", path.Path)
		case !holder.Answers():
			return reason.Sprintf("also has files in %s, which are in no copy yet", path.Path)
		}
	}

	_, mayStartEmpty := state.WaitForUnnamed(&service.Spec)
	for _, path := range holder.Paths {
		if path.HidesVolume(&service.Spec) {
			return whyHidden(path)
		}
		if !mayStartEmpty && path.IsUnreported(&service.Spec, holder) {
			return reason.Sprintf("may just have begun to write to %s, which is in no copy yet", path.Path)
		}
	}
	return reason.Message{}
}

// missingKept returns the kept volumes of a service on a set's holder that belong in the set, and are not in it.
func (p *Planner) missingKept(s *state.VolumeSet, service *state.Service) (missing []state.DataPath) {
	isMember := func(name string) bool { return slices.Contains(s.Volumes, name) }
	for _, r := range p.replicas[s.Holder] {
		if r.Service == service && slices.ContainsFunc(r.Volumes, isMember) {
			missing = append(missing, r.Needed()...)
		}
	}
	return slices.DeleteFunc(missing, func(path state.DataPath) bool { return isMember(path.Volume) })
}

// whyHidden describes a path with state.DataPath.HidesVolume, as text that follows the name of its service.
func whyHidden(path state.DataPath) reason.Message {
	return reason.Sprintf("has its files in %s in an unnamed volume that ends with its task: give it the label %s=true",
		path.Path, state.LabelKeepUnnamed)
}
