package locality

import (
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A volume is known by its name, and several nodes may have unrelated volumes of one name: duplicates. A task gets no
// new, empty volume while a node has one, and where the leader cannot tell which duplicate counts, it waits for a user.

// choose returns where a volume with usesOne is, for a task without a claim. The tie is empty if the volume can be
// created anywhere.
func (m *Map) choose(r *Spec, t *state.Task, name string) need {
	isOfProject := slices.Contains(m.projectVolumesOf(r), name)
	if !isOfProject && m.getsSeparateVolumes(m.services[r.ServiceID]) {
		return need{}
	}

	isOfOthers := func(at Location) bool { return !isOfProject && m.isKeptApart(r, at) }
	duplicates := slices.DeleteFunc(m.duplicates(name), isOfOthers)
	if own := m.onlyOwn(r, duplicates); own != nil {
		return need{Tie: Tie{Locations: []Location{{Node: own, Volume: name}}}, isOwn: true, volume: name}
	}

	inUse := slices.DeleteFunc(m.inUse(r, t, name, writing), isOfOthers)
	if len(inUse) == 0 {
		inUse = slices.DeleteFunc(m.inUse(r, t, name, reading), isOfOthers)
	}
	inUse = m.ofFirstSharer(r, inUse)

	tie := m.oneOf(allowed(r, inUse), allowed(r, duplicates), inUse, duplicates)
	for i, at := range tie.Locations {
		if at.With == t.ServiceName {
			tie.Locations[i].With = ""
		}
	}
	return need{Tie: tie, volume: name}
}

// ofFirstSharer narrows several duplicates in use to that of the first sharer, for a service without
// state.SharesVolumes. Services of a stack that once ran apart have kept a duplicate each.
func (m *Map) ofFirstSharer(r *Spec, inUse []Location) []Location {
	if len(inUse) < 2 || m.Shares(r) {
		return inUse
	}

	for _, sharer := range m.Sharers(r) {
		isUser := func(at Location) bool { return at.With == m.services[sharer.Spec.ServiceID].Spec.Name }
		if i := slices.IndexFunc(inUse, isUser); i >= 0 {
			return inUse[i : i+1]
		}
	}
	return inUse
}

// oneOf returns the tie to the first choice that is not empty. It asks the user if that has several duplicates.
func (m *Map) oneOf(choices ...[]Location) Tie {
	for _, choice := range choices {
		switch {
		case len(choice) == 1, len(choice) > 1 && m.areInterchangeable(choice):
			return Tie{Locations: choice}
		case len(choice) > 1:
			return Tie{Hold: whyChoose(choice)}
		}
	}
	return Tie{}
}

func whyChoose(all []Location) reason.Message {
	return reason.Sprintf("waits for you to choose a copy of volume %s, which is on %s: add the constraint "+
		"node.hostname==NODE. To compare their files, use `meshswarm volume export --node NODE %[1]s`",
		all[0].Volume, nodeNames(all))
}

// areInterchangeable reports whether any of several duplicates will do: all were created by hand, or for one service
// that has a volume on each node. Docker's swarm leaves one on each node that a task has visited, so those count only
// if they have one time of creation: nodes that share an engine all report the same volume.
func (m *Map) areInterchangeable(all []Location) bool {
	first := m.holding(all[0])
	if id := m.user(first.Name, first.Service); first.Service != "" && (id == "" || m.Single(id)) {
		return false
	}

	var isFromOutside, hasOtherTime bool
	for _, at := range all {
		h := m.holding(at)
		if !h.IsWritten() || h.Service != first.Service {
			return false
		}
		isFromOutside = isFromOutside || h.Slot == state.Unclaimed
		hasOtherTime = hasOtherTime || !h.Created.Equal(first.Created)
	}
	return !isFromOutside || !hasOtherTime
}

// access is how a service mounts a volume.
type access bool

const (
	writing access = true
	reading access = false
)

// inUse returns the nodes on which the services that t has to run beside claim a volume, or are about to create it.
func (m *Map) inUse(r *Spec, t *state.Task, name string, how access) (all []Location) {
	add := func(n *state.Node, with string) {
		if !onNode(all, n) {
			all = append(all, Location{n, name, with})
		}
	}
	mounts := func(spec *Spec) bool {
		return spec != nil && slices.Contains(spec.plain, name) && access(spec.writes(name)) == how
	}

	for _, id := range m.Mounters(name) {
		s := m.services[id]
		if s == nil || s.PendingDelete || !m.waits(id) || m.current(id) == nil || !m.usesOne(m.current(id), name) {
			continue
		}

		if id != r.ServiceID && mounts(m.current(id)) {
			if n := m.onlyClaim(s, name); n != nil {
				add(n, s.Spec.Name)
			}
		}

		for _, user := range m.tasks.Live(id) {
			n := m.nodes[user.NodeID]
			if n == nil || onNode(all, n) || !mounts(m.spec(user)) {
				continue
			}
			if goesOn := keepsTasks(n) && !replaces(t, user); goesOn || m.hasData(n, name) {
				add(n, s.Spec.Name)
			}
		}
	}
	return all
}

// onlyClaim returns the node of the written volume that a service claims, or nil if it has none, or one for each slot.
func (m *Map) onlyClaim(s *state.Service, name string) *state.Node {
	claimant := &state.Task{ServiceName: s.Spec.Name}
	claimed := m.claimed(claimant, name, 0)
	if len(claimed) == 0 {
		claimed = m.claimedIn(claimant, name, m.inventory.Claims(s.Spec.Name))
	}

	if len(claimed) != 1 {
		return nil
	}
	return claimed[0].Node
}

// replaces reports whether old stops for t, now or later in an update.
func replaces(t, old *state.Task) bool {
	if t.ServiceID != old.ServiceID || t.Hook || old.Hook {
		return false
	}
	return t.Slot == old.Slot || t.SpecVersion != old.SpecVersion
}

// isKeptApart reports whether a writer ignores the duplicate of another service, as the members of a cluster do.
func (m *Map) isKeptApart(r *Spec, at Location) bool {
	id := m.user(at.Volume, at.With)
	switch {
	case !r.writes(at.Volume) || id == "" || id == r.ServiceID:
		return false
	case !m.Shares(r):
		return !r.Allows(at.Node) && m.ofSibling(r, at)
	case m.services[id].Mode().PerNode():
		return m.ofSibling(r, at)
	}
	return !r.Allows(at.Node) && m.Apart(r, m.current(id))
}

// onlyOwn returns the node of the duplicate that was created for a service without state.SharesVolumes, if all others
// belong to other services, and its constraints do not select one of those. Times of creation decide nothing: the
// newest duplicate may be an empty one that a job has left.
func (m *Map) onlyOwn(r *Spec, duplicates []Location) *state.Node {
	if m.Shares(r) {
		return nil
	}

	mayBeOwn := slices.DeleteFunc(slices.Clone(duplicates), func(at Location) bool {
		id := m.user(at.Volume, at.With)
		return (id != "" && id != r.ServiceID) || m.ofSibling(r, at)
	})
	if len(mayBeOwn) != 1 || mayBeOwn[0].With != m.services[r.ServiceID].Spec.Name {
		return nil
	}

	own := mayBeOwn[0].Node
	if !r.Allows(own) && len(allowed(r, duplicates)) == 1 {
		return nil
	}
	return own
}

// user returns the ID of the service with this name, if it exists and mounts a volume.
func (m *Map) user(volume, service string) string {
	for id := range m.servicesByVolume[volume] {
		if s := m.services[id]; s != nil && !s.PendingDelete && s.Spec.Name == service {
			return id
		}
	}
	return ""
}

// ofSibling reports whether a duplicate belongs to another service of the stack that creates the volume.
func (m *Map) ofSibling(r *Spec, at Location) bool {
	isOwn := at.With == m.services[r.ServiceID].Spec.Name
	return r.declares(at.Volume) && !isOwn && strings.HasPrefix(at.With, m.stackOf(r)+"_")
}

// chooseOwn is choose for the volumes that each slot has for itself. It returns the one beside the slot's other claims,
// as after a copy under a new name, or else the one that was created for the slot, or else the one that its service has
// used as a whole.
func (m *Map) chooseOwn(t *state.Task, sources []string) []Location {
	for _, c := range m.inventory.SlotClaims(t.ServiceName, t.Slot) {
		for _, source := range sources {
			if name := m.volumeName(source, c.Node, t); m.hasData(c.Node, name) {
				return []Location{{Node: c.Node, Volume: name}}
			}
		}
	}

	if own := m.createdForSlot(t, sources); len(own) > 0 {
		newest := slices.MaxFunc(own, byCreation)
		return []Location{{Node: newest.Node, Volume: newest.Name}}
	}

	for _, source := range sources {
		if shared := m.claimed(t, source, 0); t.Slot == 1 && len(shared) == 1 && !m.isClaimedBySlot(t, shared[0]) {
			return shared
		}
	}
	return nil
}

// madeByHand returns the nodes on which users have created a volume for one of a task's sources.
func (m *Map) madeByHand(t *state.Task, sources []string) (all []Location) {
	for _, h := range m.mounted(t, sources, m.inventory.CreatedFor("", 0)) {
		if !onNode(all, h.Node) {
			all = append(all, Location{Node: h.Node, Volume: h.Name})
		}
	}
	return all
}

// isClaimedBySlot reports whether a replica of a task's service has a claim of its own on a volume.
func (m *Map) isClaimedBySlot(t *state.Task, at Location) bool {
	return slices.ContainsFunc(m.inventory.Claimants(m.holding(at)),
		func(c state.Claim) bool { return c.Service == t.ServiceName && c.Slot > 0 })
}

func (m *Map) createdForSlot(t *state.Task, sources []string) []state.Holding {
	return m.mounted(t, sources, m.inventory.CreatedFor(t.ServiceName, t.Slot))
}

// mounted returns those of some holdings that are written volumes, and that a task would mount for one of its sources.
func (m *Map) mounted(t *state.Task, sources []string, all []state.Holding) []state.Holding {
	return slices.DeleteFunc(all, func(h state.Holding) bool {
		isSource := func(source string) bool { return m.volumeName(source, h.Node, t) == h.Name }
		return !h.IsWritten() || h.Kind == state.PathDirectory || !slices.ContainsFunc(sources, isSource)
	})
}
