package former

import (
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// volumeNodes returns the nodes that have the data of a task, or none if there is no data. They are the node with the
// data of its own place, or otherwise the one with data that its service shares with others, or otherwise all nodes on
// which a volume of that name was created by hand, for the task or one of the sharers.
func (m *Map) volumeNodes(r *Spec, t *state.Task, sharers []Sharer) []Place {
	if own := m.ownVolumeNode(r, t); len(own) > 0 {
		return own
	}
	if shared := m.sharedVolumeNode(r, sharers); len(shared) > 0 {
		return shared
	}
	made := m.createdVolumeNodes(r, t)
	for _, s := range sharers {
		for _, o := range m.tasks.Live(s.Spec.ServiceID) {
			if len(made) == 0 {
				made = m.createdVolumeNodes(s.Spec, o)
			}
		}
	}
	return made
}

// lastVolumeNode returns the node with the volume that a task of the place used last, if that is known.
func (m *Map) lastVolumeNode(r *Spec, t *state.Task) []Place {
	for _, p := range slices.Backward(m.tasks.DiskUsers(t)) {
		if p.ID == t.ID || p.NodeID == "" || !state.TouchedDisk(p) {
			continue
		}
		n := m.nodes[p.NodeID]
		if v := m.VolumeOn(n, r, t); v != nil {
			return []Place{{n, v.Name, ""}}
		}
	}
	for _, name := range r.volumes {
		if _, several := m.duplicateVolumes[name]; !several || t.Slot != 1 {
			continue
		}
		for _, c := range m.nodesWith(name) {
			if slices.Contains(c.Node.UsedDuplicates, state.UsedDuplicate{Volume: name, Service: t.ServiceName}) {
				return []Place{{c.Node, name, ""}}
			}
		}
	}
	return nil
}

// ownVolumeNode returns the node where a task of the place ran last, or otherwise the one with the newest volume that
// was created for the place.
func (m *Map) ownVolumeNode(r *Spec, t *state.Task) []Place {
	if last := m.lastVolumeNode(r, t); len(last) > 0 {
		return last
	}
	var best Place
	var newest time.Time
	own := owner{t.ServiceName, t.Slot}
	for _, id := range sorted(m.nodesByOwner[own]) {
		n := m.nodes[id]
		v := m.has(n, r, t, func(v *state.Volume) bool { return v.Service == own.service && v.Slot == own.slot })
		if v != nil && (best.Node == nil || v.Created.After(newest)) {
			best, newest = Place{n, v.Name, ""}, v.Created
		}
	}
	if best.Node != nil {
		return []Place{best}
	}
	return nil
}

// createdVolumeNodes returns the nodes with a volume that was created by hand.
func (m *Map) createdVolumeNodes(r *Spec, t *state.Task) []Place {
	var all []Place
	for _, id := range sorted(m.nodesByOwner[owner{}]) {
		n := m.nodes[id]
		if v := m.has(n, r, t, func(v *state.Volume) bool { return v.Service == "" && v.Slot == 0 }); v != nil {
			all = append(all, Place{n, v.Name, ""})
		}
	}
	return all
}
