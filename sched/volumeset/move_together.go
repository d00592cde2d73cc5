package volumeset

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// A move takes all volumes of a service along, whichever the user has named. They move in one set where they can.
// Otherwise the other sets follow the first.

// setToMove returns the set whose move brings a volume to another node, and whether that set has yet to be created.
func (p *Planner) setToMove(volume string) (s *state.VolumeSet, isNew bool, _ error) {
	s = p.View.VolumeSetOf(volume).Clone()
	if s == nil {
		on := p.usage.NodesWithData(volume)
		if len(on) == 0 {
			on = p.claimedOn(volume)
		}
		switch {
		case len(on) == 0:
			return nil, false, notFound("no node has a local volume " + volume + ": see `meshswarm volume ls`")
		case len(on) > 1:
			return nil, false, severalVolumes(volume, on)
		}

		isNew = true
		s = p.keptSet(on[0], volume)
		if s == nil {
			return p.namedSetToMove(on[0], volume)
		}
	}

	holder := p.View.Node(s.Holder)
	if !s.Unnamed || s.Change != nil || holder == nil {
		return s, isNew, nil
	}

	for _, service := range p.services(s) { // its kept volumes follow its other ones
		r := p.usage.ReplicaOn(service, s.Users[0].Slot, holder)
		if named := p.namedSetOf(r); named != nil {
			return named.Clone(), false, nil
		}
		for _, name := range namedVolumes(r) {
			if holder.Volume(name) != nil && p.View.VolumeSetOf(name) == nil {
				return p.namedSetToMove(holder, name)
			}
		}
	}
	return s, isNew, nil
}

// claimedOn returns the nodes that have a volume, changed or not, and a replica that mounts it.
func (p *Planner) claimedOn(volume string) (on []*state.Node) {
	mountsIt := func(r *state.Replica) bool { return slices.Contains(r.Named, volume) || keeps(r, volume) }
	for _, h := range p.usage.Named(volume) {
		if slices.ContainsFunc(p.replicas[h.Node.ID], mountsIt) {
			on = append(on, h.Node)
		}
	}
	return on
}

// namedSetToMove is setToMove for a node's named volume that is in no set.
func (p *Planner) namedSetToMove(holder *state.Node, volume string) (s *state.VolumeSet, isNew bool, _ error) {
	for _, sibling := range p.siblingSets(holder, []string{volume}) {
		if sibling.Holder == holder.ID {
			return sibling.Clone(), false, nil
		}
	}

	s = p.newSet(holder, volume, map[string]bool{})
	p.adjustPolicy(s)
	for _, name := range s.Volumes {
		if on := p.usage.NodesWithData(name); len(on) > 1 {
			return nil, false, severalVolumes(name, on)
		}
	}
	return s, true, nil
}

// siblingSets returns the other sets that the users of some volumes mount, directly or through further volumes of
// their holder.
func (p *Planner) siblingSets(holder *state.Node, volumes []string) (siblings []*state.VolumeSet) {
	seen := slices.Clone(volumes)
	for i := 0; i < len(seen); i++ {
		for _, r := range p.mounters[seen[i]] {
			for _, name := range r.Volumes {
				switch s := p.View.VolumeSetOf(name); {
				case slices.Contains(seen, name):
				case s != nil:
					siblings = append(siblings, s)
				case holder.Volume(name) != nil:
					seen = append(seen, name)
				}
			}
		}
	}
	return siblings
}

// followSibling moves a set after another set of its services that a user has moved away. It follows only a finished
// move, because one that is under way may still fail, and it tries once. It reports whether it has begun.
func (p *Planner) followSibling(s *state.VolumeSet, holder *state.Node) bool {
	for _, o := range p.siblingSets(holder, s.Volumes) {
		moved := o.Last
		hasLeft := isCompletedMove(moved) && moved.ByHand && moved.From == s.Holder && moved.To == o.Holder
		if !hasLeft || o.Change != nil || o.Arriving {
			continue
		}

		hasTried := s.Last != nil && !s.Last.Started.Before(moved.Since)
		to := p.View.Node(o.Holder)
		if !hasTried && to != nil && p.cannotHold(s, to).Empty() {
			p.begin(s, state.ChangeMove, to.ID).ByHand = true
			return true
		}
	}
	return false
}
