package volumeset

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
)

// assignMembers gives the sets of a node the members and users that they should have. It returns the sets to create.
func (p *Planner) assignMembers(n *state.Node, sets []*state.VolumeSet, items []*item) (created []*state.VolumeSet) {
	members := p.selectItems(n, items).members
	for _, s := range sets {
		if old := p.View.VolumeSet(s.ID); !old.InPlace { // see becomesInPlace
			members = withItemsOf(s, members, items)
		}
	}

	isMember := func(it *item) bool {
		return slices.ContainsFunc(sets, func(s *state.VolumeSet) bool { return slices.Contains(s.Volumes, it.name) })
	}
	isTaken := func(it *item) bool { return isMember(it) || p.joinsOrdinarySet(n, it.name) }

	var joining []*item
	if p.storeID() != "" {
		joining = slices.DeleteFunc(slices.Clone(members), isTaken)
	}

	// A new member joins a set of one of its users, so that their data is of one instant.
	for len(joining) > 0 {
		i, s := firstSibling(joining, slices.Concat(sets, created))
		if s == nil {
			s = &state.VolumeSet{ID: p.NewID(), Holder: n.ID, Epoch: 1, InPlace: true, BackupOnly: true, OwnKey: true}
			created = append(created, s)
		}

		addMember(s, joining[i])
		joining = slices.Delete(joining, i, i+1)
	}

	for _, s := range slices.Concat(sets, created) {
		refreshMembers(s, n, members, items)
	}

	return created
}

// withItemsOf adds the items that a set has to members.
func withItemsOf(s *state.VolumeSet, members, items []*item) []*item {
	for _, it := range items {
		if slices.Contains(s.Volumes, it.name) && findItem(members, it.name) == nil {
			members = append(members, it)
		}
	}
	return members
}

// firstSibling returns the index of the first item that shares a user with a set of its kind, and that set. Without
// one, it returns 0 and nil.
func firstSibling(items []*item, sets []*state.VolumeSet) (int, *state.VolumeSet) {
	for i, it := range items {
		for _, s := range sets {
			usesSet := func(u use) bool { return s.UsedBy(&state.Task{ServiceName: u.service.Spec.Name, Slot: u.slot}) }
			if (it.path != "") == (len(s.Paths) > 0) && slices.ContainsFunc(it.uses, usesSet) {
				return i, s
			}
		}
	}
	return 0, nil
}

func addMember(s *state.VolumeSet, it *item) {
	s.Volumes = append(s.Volumes, it.name)
	slices.Sort(s.Volumes)

	if it.path != "" {
		if s.Paths == nil {
			s.Paths = map[string]string{}
		}
		s.Paths[it.name] = it.path
	}

	addUsers(s, it)
}

func addUsers(s *state.VolumeSet, it *item) {
	for _, u := range it.uses {
		spec := &u.service.Spec
		s.Users = append(s.Users, state.VolumeUser{
			Service: spec.Name, Slot: u.slot, Image: spec.TaskTemplate.ContainerSpec.Image,
			Before: spec.Labels[state.LabelVolumeBefore],
		})
	}

	slices.SortFunc(s.Users, func(a, b state.VolumeUser) int {
		return cmp.Or(strings.Compare(a.Service, b.Service), cmp.Compare(a.Slot, b.Slot))
	})
	s.Users = slices.Compact(s.Users)
}

// refreshMembers sets the Users and Passive of a set on a node, and removes what no longer belongs in it. members is
// what the node's sets should have, and items is all that services use there.
func refreshMembers(s *state.VolumeSet, n *state.Node, members, items []*item) {
	wasPassive := s.Passive
	s.Users, s.Passive = nil, nil

	for _, name := range s.Volumes {
		it := findItem(members, name)
		if it != nil {
			addUsers(s, it)
		}
		if (it == nil && slices.Contains(wasPassive, name)) || (it != nil && !it.isWritten()) {
			s.Passive = append(s.Passive, name)
		}
	}

	removeMembers(s, func(name string) bool {
		at, isPath := s.Paths[name]
		isInUse := findItem(items, name) != nil

		switch {
		case findItem(members, name) != nil:
			return !isPath && n.Volume(name) == nil && !hasSnapshots(s)
		case isInUse:
			return true
		case isPath: // the last paths of a set stay for its final snapshot
			overlaps := func(it *item) bool { return it.path != "" && state.Overlap(it.path, at) }
			return len(s.Users) > 0 || slices.ContainsFunc(members, overlaps)
		}
		return n.Volume(name) == nil
	})
}

func removeMembers(s *state.VolumeSet, leaves func(name string) bool) {
	s.Volumes = slices.DeleteFunc(s.Volumes, leaves)

	hasLeft := func(name string) bool { return !slices.Contains(s.Volumes, name) }
	s.Passive = slices.DeleteFunc(s.Passive, hasLeft)
	maps.DeleteFunc(s.Paths, func(name, _ string) bool { return hasLeft(name) })
}

func findItem(items []*item, name string) *item {
	if i := slices.IndexFunc(items, func(it *item) bool { return it.name == name }); i >= 0 {
		return items[i]
	}
	return nil
}
