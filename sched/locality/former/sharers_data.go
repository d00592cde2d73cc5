package former

import (
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// sharedVolumeNode returns the node for a task that has no data of its own, but shares that of other services: where a
// sharer runs or has its data, or otherwise where an earlier sharer has left a volume.
func (m *Map) sharedVolumeNode(r *Spec, sharers []Sharer) []Place {
	if m.sharing(r.ServiceID) == nil {
		return nil
	}
	for _, s := range sharers {
		if h, ok := m.sharerNode(s); ok {
			return []Place{h}
		}
	}
	for _, s := range append([]Sharer{{Spec: r}}, sharers...) {
		if h, ok := m.abandonedVolume(s.Spec); ok {
			return []Place{h}
		}
	}
	return nil
}

// linkedVolumeNode returns the node with a linked volume, for a task whose sharers do not exist yet.
func (m *Map) linkedVolumeNode(r *Spec) []Place {
	for _, name := range m.linkedVolumes(r) {
		if all := m.nodesWith(name); len(all) == 1 && m.sharing(r.ServiceID) != nil {
			return all
		}
	}
	return nil
}

// sharerNode returns the node where a sharer runs, or that it waits for.
func (m *Map) sharerNode(s Sharer) (Place, bool) {
	for _, t := range m.tasks.Live(s.Spec.ServiceID) {
		if n := m.nodes[t.NodeID]; n != nil {
			return Place{n, s.Volume, t.ServiceName}, true
		}
		if t.NodeID != "" || m.spec(t) == nil {
			continue
		}
		if own := m.ownVolumeNode(m.spec(t), t); len(own) > 0 {
			return Place{own[0].Node, own[0].Volume, t.ServiceName}, true
		}
	}
	return Place{}, false
}

// abandonedVolume returns a volume that was created for another service which shared it, and which was removed or does
// not run. Among the stack's own volumes that is the newest, and among external ones the oldest, which existed first.
func (m *Map) abandonedVolume(r *Spec) (best Place, found bool) {
	for _, name := range r.volumes {
		var at time.Time
		for _, id := range sorted(m.nodesByVolume[name]) {
			n := m.nodes[id]
			v := data(n, name)
			if v == nil || !m.madeForSharer(r, v) {
				continue
			}
			if at.IsZero() || v.Created.After(at) == r.declares(name) {
				best, at, found = Place{n, name, v.Service}, v.Created, true
			}
		}
		if found {
			return best, true
		}
	}
	return Place{}, false
}

// madeForSharer reports whether a volume that a service uses was created for a service that shares it, or that did
// before it was removed.
func (m *Map) madeForSharer(r *Spec, v *state.Volume) bool {
	if v.Slot != 1 || v.Service == "" {
		return false
	}
	external := !r.declares(v.Name)
	ofOwnStack := strings.HasPrefix(v.Service, m.stackOf(r)+"_")
	return (external || ofOwnStack) && !m.sharesNothing(v)
}

// sharesNothing reports whether the service that a volume was created for still exists, but does not share its volumes.
func (m *Map) sharesNothing(v *state.Volume) bool {
	id := m.user(v.Name, v.Service)
	return id != "" && m.sharing(id) == nil
}
