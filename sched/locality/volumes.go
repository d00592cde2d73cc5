package locality

import (
	"cmp"
	"slices"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// need is what one named volume requires of a task.
type need struct {
	Tie
	// isOwn is set if the tie leads to the slot's own data, rather than to a volume that it has yet to use.
	isOwn bool
	// isStrict is set if no other duplicate of the volume may stand in.
	isStrict bool
	volume   string
}

// volumesTie returns the nodes that are right for all named volumes of a task. It is empty if they can be created
// anywhere.
func (m *Map) volumesTie(r *Spec, t *state.Task) Tie {
	var needs []need
	var ownSources []string
	for _, source := range r.volumes {
		if m.usesOne(r, source) {
			needs = append(needs, m.find(r, t, source))
		} else {
			ownSources = append(ownSources, source)
		}
	}
	needs = append(needs, m.findOwn(r, t, ownSources)...)
	needs = slices.DeleteFunc(needs, func(n need) bool { return !n.Exists() })

	tie := m.intersect(r, needs)
	if tie.Hold.Empty() || m.Shares(r) {
		return tie
	}
	if home, found := m.homeWithDuplicates(r, needs); found {
		return Tie{Locations: []Location{home}}
	}
	return tie
}

// usesOne reports whether all tasks of a revision use one volume for a source, together with the other services that
// mount it. Otherwise each slot has its own, or that of its node.
func (m *Map) usesOne(r *Spec, source string) bool {
	s := m.services[r.ServiceID]
	if s == nil || isTemplate(source) {
		return false
	}
	return m.isShared(s.ID) || state.RunsOnce(s) || slices.Contains(m.projectVolumesOf(r), source)
}

// projectVolumesOf returns the volumes that the replicas of a revision share because they stand for a project's
// directories. There are none if the service says with state.LabelVolumePlacement how its volumes are shared.
func (m *Map) projectVolumesOf(r *Spec) []string {
	s := m.services[r.ServiceID]
	if s == nil || s.Spec.Labels[state.LabelVolumePlacement] != "" || s.Mode().PerNode() {
		return nil
	}
	return r.projectVolumes
}

// find returns where a volume with usesOne is: at the task's claim, unless that is lost. Without a claim, it chooses.
func (m *Map) find(r *Spec, t *state.Task, name string) need {
	lost := m.lost(r, t, name)
	isLostByOther := lost != nil && lost.Service != t.ServiceName

	claimed := m.claimed(t, name, 0, t.Slot)
	if len(claimed) == 0 && (lost == nil || isLostByOther) { // what its other slots have used
		claimed = m.claimedIn(t, name, m.inventory.Claims(t.ServiceName))
	}

	if m.followsWriter(r, name) {
		writers := m.inUse(r, t, name, writing)
		if len(writers) == 1 && r.Allows(writers[0].Node) && !onNode(claimed, writers[0].Node) {
			return need{Tie: Tie{Locations: writers}, isStrict: true, volume: name}
		}
		if isLostByOther {
			claimed = nil
		}
	}

	switch {
	case len(claimed) > 0:
		return need{Tie: m.oneOf(allowed(r, claimed), claimed), isOwn: true, volume: name}
	case lost != nil:
		return need{Tie: m.lostTie(r, lost), isStrict: true, volume: name}
	}
	return m.choose(r, t, name)
}

// followsWriter reports whether a service with one task only reads a volume that is not its stack's, as a backup job
// does. It has no data of its own there, wherever it ran before.
func (m *Map) followsWriter(r *Spec, name string) bool {
	return !r.writes(name) && !r.declares(name) && state.RunsOnce(m.services[r.ServiceID])
}

// findOwn is find for the volumes that each slot has for itself. One claim places the slot, and its other volumes are
// created there.
func (m *Map) findOwn(r *Spec, t *state.Task, sources []string) (needs []need) {
	for _, source := range sources {
		if claimed := m.claimed(t, source, t.Slot); len(claimed) > 0 {
			tie := m.oneOf(allowed(r, claimed), claimed)
			needs = append(needs, need{Tie: tie, isOwn: true, volume: claimed[0].Volume})
		} else if lost := m.lost(r, t, source); lost != nil {
			needs = append(needs, need{Tie: m.lostTie(r, lost), isStrict: true, volume: lost.Name})
		}
	}
	if len(needs) > 0 || len(sources) == 0 {
		return needs
	}

	if own := m.chooseOwn(t, sources); len(own) > 0 {
		return []need{{Tie: Tie{Locations: own}, isOwn: true, volume: own[0].Volume}}
	}
	if made := m.madeByHand(t, sources); len(made) > 0 {
		return []need{{Tie: Tie{Locations: made}, volume: made[0].Volume}}
	}
	return nil
}

// claimed returns the written volumes that some slots of a task's service claim for one of the task's sources.
func (m *Map) claimed(t *state.Task, source string, slots ...int) []Location {
	var claims []state.NodeClaim
	for _, slot := range slots {
		claims = append(claims, m.inventory.SlotClaims(t.ServiceName, slot)...)
	}
	return m.claimedIn(t, source, claims)
}

func (m *Map) claimedIn(t *state.Task, source string, claims []state.NodeClaim) (all []Location) {
	for _, c := range claims {
		if c.Kind != "" || onNode(all, c.Node) || c.Name != m.volumeName(source, c.Node, t) {
			continue
		}
		if m.hasData(c.Node, c.Name) {
			all = append(all, Location{Node: c.Node, Volume: c.Name})
		}
	}
	return all
}

// intersect returns the nodes that satisfy all needs, or why there are none.
func (m *Map) intersect(r *Spec, needs []need) (all Tie) {
	for _, n := range needs {
		if !n.Hold.Empty() {
			return n.Tie
		}
	}

	for _, n := range needs {
		if !all.Exists() {
			all.Locations = slices.Clone(n.Locations)
			continue
		}

		first := all.Locations[0]
		lacksIt := func(at Location) bool { return !onNode(n.Locations, at.Node) }
		all.Locations = slices.DeleteFunc(all.Locations, lacksIt)
		if len(all.Locations) == 0 {
			return Tie{Hold: m.whyApart(r, first, n.Locations)}
		}
	}
	return all
}

func (m *Map) whyApart(r *Spec, first Location, other []Location) reason.Message {
	why := reason.Sprintf("waits because no node has all its volumes: %s is on %s, and %s on %s; bring them to one "+
		"node with `meshswarm volume move %[3]s --to %[2]s`",
		first.Volume, first.Node.Name(), other[0].Volume, nodeNames(other))
	if m.Shares(r) {
		return why
	}
	return reason.Sprintf("%s (`meshswarm volume create --node NODE VOLUME` creates an empty one)", why)
}

// homeWithDuplicates returns a node that one of a task's volumes asks for, and that has duplicates of the others. A
// service without state.SharesVolumes runs there, apart from the other users of those volumes.
func (m *Map) homeWithDuplicates(r *Spec, needs []need) (Location, bool) {
	needs = slices.Clone(needs)
	slices.SortStableFunc(needs, func(a, b need) int { return cmp.Compare(a.rank(), b.rank()) })

	for _, first := range needs {
		for _, home := range first.Locations {
			conflicts := func(n need) bool { return !m.makesDo(r, n, home.Node, first.isOwn) }
			if r.Allows(home.Node) && !slices.ContainsFunc(needs, conflicts) {
				return home, true
			}
		}
	}
	return Location{}, false
}

func (n need) rank() int {
	if n.isOwn {
		return 0
	}
	return 1
}

// makesDo reports whether a need is met on the node of a task's other data. Beside the slot's own data any duplicate
// will do, and elsewhere only one that a user has created.
func (m *Map) makesDo(r *Spec, n need, home *state.Node, isOwnHome bool) bool {
	duplicate := m.inventory.Find(home.ID, n.volume)
	switch {
	case onNode(n.Locations, home):
		return true
	case n.isStrict, !isOwnHome && (n.isOwn || !n.Hold.Empty()):
		return false
	case duplicate.IsWritten() && (isOwnHome || isMadeByHand(duplicate)):
		return true
	}
	return !n.isOwn && m.isOnlyOfReplicas(r, n)
}

// isOnlyOfReplicas reports whether a task writes to a volume of its stack that exists only for services with a volume
// on each of their nodes. It can then have one on its own node, too.
func (m *Map) isOnlyOfReplicas(r *Spec, n need) bool {
	isOther := func(at Location) bool {
		id := m.user(at.Volume, at.With)
		return id == "" || m.Single(id) || !m.ofSibling(r, at)
	}
	return r.writes(n.volume) && !slices.ContainsFunc(slices.Concat(n.Locations, m.duplicates(n.volume)), isOther)
}

// Left reports whether the other users of a task's shared volumes have moved to another node while its node was lost.
// The task must not run again, or the volume would exist twice.
func (m *Map) Left(r *Spec, t *state.Task) bool {
	if !m.Shares(r) {
		return false
	}

	return slices.ContainsFunc(r.plain, func(name string) bool {
		at := m.find(r, t, name).Locations
		return len(at) > 0 && !onNode(at, m.nodes[t.NodeID])
	})
}
