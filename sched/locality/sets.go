package locality

import (
	"cmp"
	"slices"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Volumes returns the names of a task's named volumes, with its templates filled in, and of the kept volumes that are
// in a set like named ones.
func (m *Map) Volumes(r *Spec, t *state.Task) (names []string) {
	n := cmp.Or(m.nodes[t.NodeID], &state.Node{})
	for _, name := range r.volumes {
		names = append(names, m.volumeName(name, n, t))
	}
	if s := m.services[t.ServiceID]; s != nil && state.KeepsUnnamed(s.Spec.Labels) {
		for _, set := range m.sets {
			names = append(names, set.KeptOf(t)...)
		}
	}
	return names
}

// SetOf returns the first set that contains one of a task's volumes and satisfies accept, and that volume's name. A nil
// accept matches every set.
func (m *Map) SetOf(r *Spec, t *state.Task, accept func(*state.VolumeSet) bool) (*state.VolumeSet, string) {
	if len(m.sets) == 0 {
		return nil, ""
	}
	counts := func(s *state.VolumeSet, volume string) bool {
		return !m.leavesFree(s, t, volume) && (accept == nil || accept(s))
	}
	for _, name := range m.Volumes(r, t) {
		if s := m.view.VolumeSetOf(name); s != nil && counts(s, name) {
			return s, name
		}
	}
	for _, s := range m.sets {
		if s.MovesWith(t) && counts(s, s.Volumes[0]) {
			return s, s.Volumes[0]
		}
	}
	return nil, ""
}

// leavesFree reports whether a set has no say in where a task runs, because it only backs up a volume to which the task
// would not be tied otherwise.
func (m *Map) leavesFree(s *state.VolumeSet, t *state.Task, volume string) bool {
	atRest := s.Change == nil && s.Open() && len(s.Former) == 0
	if !s.BackupOnly || !atRest {
		return false
	}
	if s.Unnamed {
		return s.Last == nil
	}
	service := m.services[t.ServiceID]
	return service != nil && state.Spreads(service, volume)
}

// NamedSetOf is SetOf for the volumes that a task mounts by name.
func (m *Map) NamedSetOf(r *Spec, t *state.Task) (*state.VolumeSet, string) {
	return m.SetOf(r, t, func(s *state.VolumeSet) bool { return !s.MovesWith(t) })
}

// destination returns the ID of the node that holds a set, or is about to.
func destination(s *state.VolumeSet) string {
	if s.Change != nil {
		return s.Change.To
	}
	return s.Holder
}

// setTie ties a task that mounts a volume of a set to its holder.
func (m *Map) setTie(r *Spec, t *state.Task) Tie {
	set, volume := m.NamedSetOf(r, t)
	if set == nil {
		return Tie{}
	}
	if hold := cmp.Or(m.setHold(r, t, set, volume), m.WhyNotOnHolder(r, t, set)); !hold.Empty() {
		return Tie{Hold: hold}
	}
	return Tie{Locations: []Location{{Node: m.nodes[set.Holder], Volume: volume}}}
}

// NodeName returns the name of a node, or its ID if it was removed.
func (m *Map) NodeName(id string) string {
	if n := m.nodes[id]; n != nil {
		return n.Name()
	}
	return id
}

// whyClosed returns what a task waits for while it cannot use a set's volume, or nothing if the set is open.
func (m *Map) whyClosed(s *state.VolumeSet, volume string) reason.Message {
	switch {
	case s.Open():
		return reason.Message{}
	case s.Change == nil && s.Behind():
		return reason.Sprintf("waits because its volume %s has changed nodes since the state to which the managers "+
			"were restored: see `meshswarm status`", volume)
	case s.Change == nil:
		return reason.Sprintf("waits for its volume %s to arrive on node %s", volume, m.NodeName(s.Holder))
	case s.Change.Kind == state.ChangeRestore:
		return reason.Public("waits for the restore of its volume " + volume)
	}
	return m.whyChanging(s, volume)
}

func (m *Map) whyChanging(s *state.VolumeSet, volume string) reason.Message {
	return reason.Sprintf("waits for the %s of its volume %s to node %s", s.Change.Kind, volume,
		m.NodeName(s.Change.To))
}

// setHold returns why a task cannot start on the holder of its first set, apart from the filters, or nothing.
func (m *Map) setHold(r *Spec, t *state.Task, first *state.VolumeSet, volume string) reason.Message {
	holder := m.nodes[first.Holder]
	for _, name := range m.Volumes(r, t) {
		s := m.view.VolumeSetOf(name)
		elsewhere := m.duplicates(name)
		onlyElsewhere := !m.hasData(holder, name) && len(elsewhere) > 0
		switch {
		case s != nil && !s.Open():
			return m.whyClosed(s, name)
		case holder == nil:
			return reason.Sprintf("waits for its volume %s, which was on a removed node", volume)
		case s != nil && s.Holder != first.Holder,
			s == nil && onlyElsewhere && m.Single(t.ServiceID):
			return reason.Sprintf("waits because no node has all its volumes: move %s to %s, which has %s", name,
				holder.Name(), volume)
		case s == nil || holder.Volume(name) != nil:
		case len(elsewhere) > 0:
			return reason.Sprintf("waits for its volume %s, which node %s does not have: `meshswarm volume restore "+
				"%[1]s` continues from a copy, and `meshswarm volume create --node %[3]s %[1]s` with the one there",
				name, holder.Name(), elsewhere[0].Node.Name())
		default:
			return whyVanished(name, holder)
		}
	}

	for _, source := range r.volumes {
		l := m.lost(r, t, source) // that the backup has left out
		if l != nil && m.view.VolumeSetOf(l.Name) == nil && len(m.replacements(r, l)) == 0 {
			return whyLost(l)
		}
	}

	if t.NodeID != "" && t.NodeID != first.Holder {
		return reason.Sprintf("its volume %s is on node %s, and has copies or is moving", volume, holder.Name())
	}
	return reason.Message{}
}

// whyVanished says what a user can do about a volume of a set that no node has any more.
func whyVanished(volume string, holder *state.Node) reason.Message {
	return reason.Sprintf("waits for its volume %s, which node %s does not have: `meshswarm volume restore %[1]s` "+
		"continues from a copy; `meshswarm volume create --node %[2]s %[1]s` starts empty", volume, holder.Name())
}

// WhyNotOnHolder returns why a single writer must not go to a set's holder, or nothing: the task has used another
// volume of the same name on another node.
func (m *Map) WhyNotOnHolder(r *Spec, t *state.Task, s *state.VolumeSet) reason.Message {
	if !m.Single(t.ServiceID) {
		return reason.Message{}
	}

	for _, source := range r.volumes {
		claimed := m.claimed(t, source, 0, t.Slot)
		if len(claimed) == 0 || !r.writes(source) || !slices.Contains(s.Volumes, claimed[0].Volume) {
			continue
		}

		isInSet := func(at Location) bool {
			return at.Node.ID == s.Holder || (s.Last != nil && s.Last.From == at.Node.ID)
		}
		if at := claimed[0]; !slices.ContainsFunc(claimed, isInSet) {
			return reason.Sprintf("waits because it has used volume %s on %s, and the one with copies is on %s: "+
				"give it a volume with another name. `meshswarm volume export --node %[2]s %[1]s` saves its files",
				at.Volume, at.Node.Name(), m.NodeName(s.Holder))
		}
	}
	return reason.Message{}
}
