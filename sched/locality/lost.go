package locality

import (
	"slices"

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
		if (!isOwn && !missesAny) || h.Name != m.VolumeName(source, anyNode, t) {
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
