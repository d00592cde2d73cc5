package locality

import (
	"cmp"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
)

// Services that share a volume run on one node, because the volume is on that node's disk. That applies to services
// with state.SharesVolumes, and to other services with one replica, or a project's volume, that belong to a stack and
// have no placement of their own. Each service stays with its data. A service without data goes to the node that has
// the others' data.

// linkedVolumes returns the volumes in a service's state.LabelLinkedVolumes.
func (m *Map) linkedVolumes(r *Spec) []string {
	label := m.services[r.ServiceID].Spec.Labels[state.LabelLinkedVolumes]
	return strings.FieldsFunc(label, func(c rune) bool { return c == ',' || c == ' ' })
}

// Sharer is a service that shares data with another one.
type Sharer struct {
	Spec *Spec
	// Volume is the volume that links it to the given service, directly or through another sharer.
	Volume string
}

// sharing returns the revision that determines how a service shares its volumes, or nil if it does not.
func (m *Map) sharing(serviceID string) *Spec {
	s := m.services[serviceID]
	if s == nil || s.PendingDelete {
		return nil
	}
	r := m.current(s.ID)
	if r == nil || m.Shares(r) {
		return r
	}
	if s.Spec.Labels[state.LabelStack] == "" || !m.FollowsVolumes(r) {
		return nil
	}
	if p := r.Spec.Placement; p != nil && len(p.Constraints)+len(p.Preferences) > 0 {
		return nil
	}
	replicasStayTogether := len(m.projectVolumesOf(r)) > 0 && !s.Mode().PerNode()
	if state.RunsOnce(s) || replicasStayTogether {
		return r
	}
	return nil
}

// RunsWithSharers reports whether a service is kept on one node with those that mount the same volumes.
func (m *Map) RunsWithSharers(serviceID string) bool { return m.sharing(serviceID) != nil }

// Sharers returns the services that share data with one that has revision r: first those that use one of its volumes,
// and then those that share volumes with these. Among those with the same volume, the ones that write to it come first,
// and then the oldest.
func (m *Map) Sharers(r *Spec) []Sharer {
	if m.sharing(r.ServiceID) == nil {
		return nil
	}
	type volume struct{ stack, name string }
	found := []Sharer{{Spec: r}}
	seen := set{r.ServiceID: {}}
	asked := map[volume]struct{}{}
	makers := map[string]string{}
	for i := 0; i < len(found); i++ {
		at := found[i].Spec
		for _, name := range slices.Concat(at.volumes, m.linkedVolumes(at)) {
			maker, known := makers[name]
			if !known {
				maker = m.makerOf(name)
				makers[name] = maker
			}
			v := volume{m.stackOfVolume(at, name, maker), name}
			if _, done := asked[v]; done {
				continue
			}
			asked[v] = struct{}{}
			var next []Sharer
			for id := range m.servicesByVolume[name] {
				if _, known := seen[id]; known {
					continue
				}
				o := m.sharing(id)
				if o == nil || !slices.Contains(o.volumes, name) || m.Apart(r, o) {
					continue
				}
				if m.stackOfVolume(o, name, maker) == v.stack {
					seen[id] = struct{}{}
					next = append(next, Sharer{o, name})
				}
			}
			slices.SortFunc(next, func(x, y Sharer) int { return m.compareSharers(x.Spec, y.Spec, name) })
			found = append(found, next...)
		}
	}
	return found[1:]
}

// stackOfVolume returns the stack whose volume a service refers to: its own if that declares the volume, and otherwise
// (external) the stack that does.
func (m *Map) stackOfVolume(r *Spec, volume, maker string) string {
	if r.declares(volume) {
		return m.stackOf(r)
	}
	return maker
}

// makerOf returns the first stack that creates a volume with a name, or "".
func (m *Map) makerOf(volume string) string {
	var first *Spec
	for id := range m.servicesByVolume[volume] {
		r := m.sharing(id)
		creates := r != nil && slices.Contains(r.volumes, volume) && r.declares(volume)
		if creates && (first == nil || m.compareAge(r, first) < 0) {
			first = r
		}
	}
	if first == nil {
		return ""
	}
	return m.stackOf(first)
}

func (m *Map) compareSharers(x, y *Spec, volume string) int {
	if writes := x.writes(volume); writes != y.writes(volume) {
		if writes {
			return -1
		}
		return 1
	}
	return m.compareAge(x, y)
}

func (m *Map) compareAge(x, y *Spec) int {
	return cmp.Or(m.services[x.ServiceID].CreatedAt.Compare(m.services[y.ServiceID].CreatedAt),
		cmp.Compare(x.ServiceID, y.ServiceID))
}

func (m *Map) stackOf(r *Spec) string {
	return m.services[r.ServiceID].Spec.Labels[state.LabelStack]
}

// Apart reports whether the constraints of two services leave no node for both, as with the members of a cluster. Each
// then writes to a volume of its own. y may be nil.
func (m *Map) Apart(x, y *Spec) bool {
	if y == nil || x.ServiceID == y.ServiceID {
		return false
	}
	if len(x.constraints()) == 0 || len(y.constraints()) == 0 {
		return false
	}
	if slices.Equal(x.constraints(), y.constraints()) {
		return false
	}

	for _, n := range m.nodes {
		if x.Allows(n) && y.Allows(n) {
			return false
		}
	}
	return true
}
