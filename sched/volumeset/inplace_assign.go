package volumeset

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
)

// assignMembers gives the sets of a node the members and users that they should have. It returns the sets to create.
func (p *Planner) assignMembers(n *state.Node, sets []*state.VolumeSet, inUse []*member) (created []*state.VolumeSet) {
	members := p.selectMembers(n, inUse).members
	for _, s := range sets {
		if old := p.View.VolumeSet(s.ID); !old.InPlace { // see becomesInPlace
			members = withMembersOf(s, members, inUse)
		}
	}

	isMember := func(m *member) bool {
		return slices.ContainsFunc(sets, func(s *state.VolumeSet) bool { return slices.Contains(s.Volumes, m.name) })
	}
	isTaken := func(m *member) bool { return isMember(m) || p.joinsOrdinarySet(n, m.name) }

	var joining []*member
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
		refreshMembers(s, n, members, inUse)
	}

	return created
}

// withMembersOf adds those of inUse that a set has to members.
func withMembersOf(s *state.VolumeSet, members, inUse []*member) []*member {
	for _, m := range inUse {
		if slices.Contains(s.Volumes, m.name) && findMember(members, m.name) == nil {
			members = append(members, m)
		}
	}
	return members
}

// firstSibling returns the index of the first member that shares a user with a set of its kind, and that set. Without
// one, it returns 0 and nil.
func firstSibling(members []*member, sets []*state.VolumeSet) (int, *state.VolumeSet) {
	for i, m := range members {
		for _, s := range sets {
			usesSet := func(u state.Use) bool {
				return s.UsedBy(&state.Task{ServiceName: u.Service.Spec.Name, Slot: u.Slot})
			}
			if (m.path != "") == (len(s.Paths) > 0) && slices.ContainsFunc(m.uses, usesSet) {
				return i, s
			}
		}
	}
	return 0, nil
}

func addMember(s *state.VolumeSet, m *member) {
	s.Volumes = append(s.Volumes, m.name)
	slices.Sort(s.Volumes)

	if m.path != "" {
		if s.Paths == nil {
			s.Paths = map[string]string{}
		}
		s.Paths[m.name] = m.path
	}

	addUsers(s, m)
}

func addUsers(s *state.VolumeSet, m *member) {
	for _, u := range m.uses {
		spec := &u.Service.Spec
		s.Users = append(s.Users, state.VolumeUser{
			Service: spec.Name, Slot: u.Slot, Image: spec.TaskTemplate.ContainerSpec.Image,
			Before: spec.Labels[state.LabelVolumeBefore],
		})
	}

	slices.SortFunc(s.Users, func(a, b state.VolumeUser) int {
		return cmp.Or(strings.Compare(a.Service, b.Service), cmp.Compare(a.Slot, b.Slot))
	})
	s.Users = slices.Compact(s.Users)
}

// refreshMembers sets the Users and Passive of a set on a node, and removes what no longer belongs in it. members is
// what the node's sets should have, and inUse is all that services use there.
func refreshMembers(s *state.VolumeSet, n *state.Node, members, inUse []*member) {
	wasPassive := s.Passive
	s.Users, s.Passive = nil, nil

	for _, name := range s.Volumes {
		m := findMember(members, name)
		if m != nil {
			addUsers(s, m)
		}
		if (m == nil && slices.Contains(wasPassive, name)) || (m != nil && !m.isWritten()) {
			s.Passive = append(s.Passive, name)
		}
	}

	removeMembers(s, func(name string) bool {
		at, isPath := s.Paths[name]
		isMounted := findMember(inUse, name) != nil

		switch {
		case findMember(members, name) != nil:
			return !isPath && n.Volume(name) == nil && !hasSnapshots(s)
		case isMounted:
			return true
		case isPath: // the last paths of a set stay for its final snapshot
			overlaps := func(m *member) bool { return m.path != "" && state.Overlap(m.path, at) }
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

func findMember(members []*member, name string) *member {
	if i := slices.IndexFunc(members, func(m *member) bool { return m.name == name }); i >= 0 {
		return members[i]
	}
	return nil
}
