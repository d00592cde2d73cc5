package locality

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// A volume that no task has changed holds no data. It only keeps its users together on a node, because any of them may
// write to it later.

// companyTie returns the tie of a task whose own volumes could be created anywhere. The task goes where the other
// replicas and sharers are, because they could not join it later.
func (m *Map) companyTie(r *Spec, t *state.Task) Tie {
	first := slices.IndexFunc(r.volumes, func(source string) bool { return m.usesOne(r, source) })
	if first < 0 && !m.Single(r.ServiceID) {
		return Tie{}
	}

	sharers := m.Sharers(r)
	for _, member := range append([]Sharer{{r, r.volumes[max(first, 0)]}}, sharers...) {
		if tie := m.memberTie(r, t, member); tie.Exists() {
			return tie
		}
	}
	if linked := m.linkedVolume(r); len(linked) > 0 {
		return Tie{Locations: linked}
	}

	preferred := m.idleSharersData(sharers)
	if len(preferred) == 0 {
		preferred = m.claimedWithoutData(r, t)
	}
	return Tie{Locations: preferred, Loose: len(preferred) > 0}
}

// memberTie ties t to the node where another task of a service runs, or for which one is waiting.
func (m *Map) memberTie(r *Spec, t *state.Task, member Sharer) Tie {
	for _, other := range m.tasks.Live(member.Spec.ServiceID) {
		makesWay := other.NodeID != "" && replaces(t, other)
		if other.ID == t.ID || m.spec(other) == nil || makesWay {
			continue
		}

		var all []Location
		for _, at := range m.boundFor(other, r) {
			all = append(all, Location{at.Node, member.Volume, other.ServiceName})
		}
		if len(all) > 0 {
			return Tie{Locations: all}
		}
	}
	return Tie{}
}

// boundFor returns the node where a task goes on running, or those where its own data requires it to start. The
// caller has found that nothing ties the volumes which all tasks of the revision free have in common.
func (m *Map) boundFor(t *state.Task, free *Spec) []Location {
	r := m.spec(t)
	if set, _ := m.SetOf(r, t, nil); set != nil {
		if n := m.nodes[destination(set)]; n != nil {
			return []Location{{Node: n}}
		}
	}
	if n := m.nodes[t.NodeID]; n != nil && keepsTasks(n) {
		return []Location{{Node: n}}
	}

	isOwn := func(source string) bool { return !m.usesOne(r, source) }
	if r != free || slices.ContainsFunc(r.volumes, isOwn) {
		if tie := m.volumesTie(r, t); tie.Exists() {
			return tie.Locations
		}
	}
	if at := m.pathTie(r, t); !at.loose {
		return m.tie(at, m.services[t.ServiceID]).Locations
	}
	return nil
}

// linkedVolume returns the node with a linked volume, for a task whose sharers do not exist yet.
func (m *Map) linkedVolume(r *Spec) []Location {
	for _, name := range m.linkedVolumes(r) {
		if all := m.duplicates(name); len(all) == 1 && m.sharing(r.ServiceID) != nil {
			return all
		}
	}
	return nil
}

// idleSharersData returns a node on which a sharer without tasks has data.
func (m *Map) idleSharersData(sharers []Sharer) []Location {
	for _, s := range sharers {
		service := m.services[s.Spec.ServiceID]
		for _, volume := range s.Spec.plain {
			if n := m.onlyClaim(service, volume); n != nil {
				return []Location{{n, volume, service.Spec.Name}}
			}
		}
	}
	return nil
}

// claimedWithoutData returns a node on which a task's service claims a volume that is unchanged, or not reported yet.
func (m *Map) claimedWithoutData(r *Spec, t *state.Task) []Location {
	claims := slices.Concat(m.inventory.SlotClaims(t.ServiceName, 0), m.inventory.SlotClaims(t.ServiceName, t.Slot))
	for _, c := range claims {
		if c.Kind == "" && slices.Contains(r.plain, c.Name) {
			return []Location{{Node: c.Node, Volume: c.Name}}
		}
	}
	return nil
}
