package locality

import (
	"slices"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// lost returns the entry of a volume that was on a removed node, and that a task would miss at one of its sources, or
// nil. A loss is over once its claimant has gone on with another volume.
func (m *Map) lost(r *Spec, t *state.Task, source string) *state.LostVolume {
	s := m.services[r.ServiceID]
	missesAny := m.usesOne(r, source) || (s != nil && state.RunsOnce(s))

	for _, h := range m.inventory.Lost() {
		isOwn := h.Service == t.ServiceName && h.Slot == t.Slot
		if (!isOwn && !missesAny) || h.Name != m.volumeName(source, anyNode, t) {
			continue
		}

		claimant := &state.Task{ServiceName: h.Service}
		if len(m.claimed(claimant, h.Name, 0, h.Slot)) > 0 {
			continue
		}

		if id := m.user(h.Name, h.Service); id == "" || !r.writes(source) || !m.Apart(r, m.current(id)) {
			return h.Lost
		}
	}
	return nil
}

func (m *Map) lostTie(r *Spec, l *state.LostVolume) Tie {
	switch back := m.replacements(r, l); len(back) {
	case 0:
		return Tie{Hold: whyLost(l)}
	case 1:
		return Tie{Locations: back}
	default:
		return Tie{Hold: whyChoose(back)}
	}
}

func whyLost(l *state.LostVolume) reason.Message {
	return reason.Sprintf("waits for its volume %s, which was on the removed node %s: let that node join again, "+
		"or say where the data is now with `meshswarm volume create --node NODE %[1]s` (a new volume is empty; to "+
		"fill it first, scale the service to 0)", l.Name, l.Node)
}

// replacements returns the duplicates that may stand for a lost volume; of several, those that the constraints allow. A
// duplicate that another slot or service has created since the loss started empty, so it does not count while that
// service uses it.
func (m *Map) replacements(r *Spec, l *state.LostVolume) []Location {
	if n := m.nodes[l.Chosen]; n != nil && l.Is(n) {
		return []Location{{n, l.Name, m.inventory.Find(n.ID, l.Name).Service}}
	}

	all := slices.DeleteFunc(m.duplicates(l.Name), func(at Location) bool {
		h := m.holding(at)
		ofOthers := (h.Service != l.Service || h.Slot != l.Slot) && m.user(h.Name, h.Service) != ""
		return !l.ReplacedBy(at.Node) || (ofOthers && !l.Is(at.Node))
	})
	if possible := allowed(r, all); len(possible) > 0 {
		return possible
	}
	return all
}

// withLostDirectory returns the tie of a task's paths, which is at unless the task misses a directory of a removed
// node. That holds the task whatever else ties it, until a node reports the directory with files.
func (m *Map) withLostDirectory(r *Spec, t *state.Task, at pathTie) pathTie {
	l := m.lostDirectory(r, t)
	if l == nil {
		return at
	}

	isSingle := state.RunsOnce(m.services[t.ServiceID])
	candidates := slices.DeleteFunc(m.inventory.Named(l.Name), func(h state.Holding) bool {
		isOwn := h.Service == t.ServiceName && h.Slot == t.Slot
		mayShareIt := isSingle && r.Allows(h.Node)
		return !h.IsWritten() || (!isOwn && !mayShareIt)
	})

	switch {
	case len(candidates) == 0:
		return pathTie{
			path: state.DataPath{Kind: state.PathDirectory, Path: l.Name},
			hold: reason.Sprintf("waits for its directory %s, which was on the removed node %s",
				reason.Private(l.Name), l.Node),
		}
	case !at.hold.Empty(), slices.ContainsFunc(candidates, func(h state.Holding) bool { return h.Node == at.node }):
		return at
	}

	back := m.newestPath(r, t, candidates)
	if at.path.Kind == state.PathKept && at.isNeeded(m.services[t.ServiceID]) {
		return back.apartFrom(Location{Node: at.node, Volume: at.path.Volume})
	}
	return back
}

// lostDirectory returns the entry of a directory that a task's slot had on a removed node, or nil. It does not count if
// the slot has that mount on another node.
func (m *Map) lostDirectory(r *Spec, t *state.Task) *state.LostVolume {
	s := m.services[t.ServiceID]
	if len(r.binds) == 0 || !state.TiedByDirectories(s) {
		return nil
	}

	for _, h := range m.inventory.Lost() {
		isOfSlot := h.Service == t.ServiceName && (state.RunsOnce(s) || h.Slot == t.Slot)
		if !isOfSlot || s.CreatedAt.After(h.Lost.Removed) || !m.binds(r, t, h.Name) {
			continue
		}

		isOnPath := func(c state.NodeClaim) bool { return c.Kind == state.PathDirectory && c.Name == h.Name }
		if !slices.ContainsFunc(m.inventory.SlotClaims(t.ServiceName, t.Slot), isOnPath) && !m.hasRunWith(t, h.Name) {
			return h.Lost
		}
	}
	return nil
}

// hasRunWith reports whether the last task of a slot has mounted a path on a node that is still in the swarm. It has no
// claim there if it only reads the path.
func (m *Map) hasRunWith(t *state.Task, path string) bool {
	last := m.lastDiskUser(t)
	return last != nil && m.nodes[last.NodeID] != nil && m.spec(last) != nil && m.binds(m.spec(last), last, path)
}

// binds reports whether a task of a revision mounts a path of the machine.
func (m *Map) binds(r *Spec, t *state.Task, path string) bool {
	return slices.ContainsFunc(r.binds, func(bind mount.Mount) bool {
		return m.volumeName(bind.Source, anyNode, t) == path
	})
}
