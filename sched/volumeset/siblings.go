package volumeset

import (
	"fmt"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// A task's volumes are in one set, but its data in place is in others. After the loss of their node, a user restores
// those sets one by one, and they have to meet again.

// siblings returns the other sets from a set's holder that share a user with it, directly or through each other. The
// nearest come first. Only the sets that satisfy counts take part.
func (p *Planner) siblings(s *state.VolumeSet, counts func(*state.VolumeSet) bool) []*state.VolumeSet {
	others := slices.DeleteFunc(p.View.VolumeSets(), func(o *state.VolumeSet) bool {
		return o.ID == s.ID || !isFrom(o, s.Holder) || !counts(o)
	})

	found := []*state.VolumeSet{s}
	for i := 0; i < len(found); i++ {
		for _, o := range others {
			if areLinked(found[i], o) && !slices.Contains(found, o) {
				found = append(found, o)
			}
		}
	}
	return found[1:]
}

func anySet(*state.VolumeSet) bool { return true }

// isFrom reports whether a set is on a node, or was there before its last change.
func isFrom(s *state.VolumeSet, node string) bool {
	hasLeftIt := s.Last != nil && s.Last.Err == "" && s.Last.From == node
	return s.Holder == node || hasLeftIt
}

// areLinked reports whether a slot uses two sets, one of which is in place. An ordinary set follows another by itself.
func areLinked(a, b *state.VolumeSet) bool {
	usesB := func(u state.VolumeUser) bool {
		isSame := func(o state.VolumeUser) bool { return o.Service == u.Service && o.Slot == u.Slot }
		return slices.ContainsFunc(b.Users, isSame)
	}
	return (a.InPlace || b.InPlace) && slices.ContainsFunc(a.Users, usesB)
}

// newNode returns the node to which a set has gone from a holder, or is going. It is nil unless that node answers.
func (p *Planner) newNode(s *state.VolumeSet, holder string) *state.Node {
	id := s.Holder
	if s.Change != nil {
		id = s.Change.To
	}

	if n := p.View.Node(id); id != holder && n.Answers() {
		return n
	}
	return nil
}

// besideSiblings returns the node for the restore of a set: the one that a user has named, or else the one to which its
// siblings have gone, or nil. It refuses to split what tasks write to.
func (p *Planner) besideSiblings(s *state.VolumeSet, named *state.Node) (*state.Node, error) {
	if named != nil {
		return named, p.checkNotSplit(s, named)
	}

	for _, o := range p.siblings(s, anySet) {
		if n := p.newNode(o, s.Holder); n != nil {
			return n, nil
		}
	}
	return nil, nil
}

func (p *Planner) checkNotSplit(s *state.VolumeSet, to *state.Node) error {
	if !s.IsWritten() {
		return nil
	}

	for _, o := range p.siblings(s, (*state.VolumeSet).IsWritten) {
		if n := p.newNode(o, s.Holder); n != nil && n.ID != to.ID {
			return fmt.Errorf("the tasks of %s have to run beside %s, which is on node %s now: restore it there with "+
				"--node %[3]s", s.Name(), o.Name(), n.Name())
		}
	}
	return nil
}

// withSiblingsFirst orders nodes so that those which can also take a set's siblings come first.
func (p *Planner) withSiblingsFirst(s *state.VolumeSet, nodes []*state.Node) []*state.Node {
	siblings := p.siblings(s, anySet)

	var suited, others []*state.Node
	for _, n := range nodes {
		if slices.ContainsFunc(siblings, func(o *state.VolumeSet) bool { return !p.canTake(n, o) }) {
			others = append(others, n)
		} else {
			suited = append(suited, n)
		}
	}
	return append(suited, others...)
}

func (p *Planner) canTake(n *state.Node, s *state.VolumeSet) bool {
	if s.InPlace && s.Holder != n.ID {
		return p.cannotRestore(s, n).Empty()
	}
	return !slices.ContainsFunc(p.services(s), func(service *state.Service) bool { return !p.allows(n, service) })
}
