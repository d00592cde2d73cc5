package locality

import (
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// A task claims its data when it is assigned, and takes its slot's claims on that data away from other nodes. A claim
// then lasts as long as its holding, whatever becomes of the task and the service.
//
// Each step looks only at the present tasks and nodes. So a refused batch or a new leader loses no claim.

// dueClaims is where claims may have to change.
type dueClaims struct {
	slots map[slotKey]struct{}
	nodes set
}

type slotKey struct {
	serviceID string
	place     state.Place
}

func newDueClaims() dueClaims { return dueClaims{slots: map[slotKey]struct{}{}, nodes: set{}} }

// TaskChanged notes that a task was added, changed or deleted.
func (m *Map) TaskChanged(t *state.Task) {
	if t.NodeID == "" {
		return
	}
	if r := m.spec(t); r == nil || !m.mayClaim(r, t) {
		return
	}

	m.due.slots[slotKey{t.ServiceID, state.PlaceOf(t.Slot, t.NodeID)}] = struct{}{}
	m.due.nodes[t.NodeID] = struct{}{}
}

func (m *Map) mayClaim(r *Spec, t *state.Task) bool {
	n := m.nodes[t.NodeID]
	return len(r.volumes)+len(r.binds) > 0 || (n != nil && len(n.Paths) > 0)
}

func (m *Map) nodeChanged(id string, old, next *state.Node) {
	sameVolumes := slices.EqualFunc(old.Volumes, next.Volumes, state.Volume.Equal)
	sameForTasks := slices.Equal(old.Paths, next.Paths) && slices.Equal(old.Claims, next.Claims)
	if !sameVolumes || !sameForTasks {
		m.due.nodes[id] = struct{}{}
	}
	if sameForTasks && old.ID == next.ID {
		return
	}

	for t := range m.tasks.On(id) {
		m.TaskChanged(t)
	}
}

// serviceChanged is for a service that was added, changed or deleted. One of its versions may be nil.
func (m *Map) serviceChanged(old, next *state.Service) {
	if old == nil || (next != nil && claimsAlike(old, next)) {
		return
	}

	for _, c := range m.inventory.Claims(old.Spec.Name) {
		m.due.nodes[c.Node.ID] = struct{}{}
	}
	if next != nil {
		for _, t := range m.tasks.Live(next.ID) {
			m.TaskChanged(t)
		}
	}
}

// claimsAlike reports whether two versions of a service make the same claims.
func claimsAlike(a, b *state.Service) bool {
	sameTasks := a.SpecVersion == b.SpecVersion && state.RunsOnce(a) == state.RunsOnce(b)
	return sameTasks && a.PendingDelete == b.PendingDelete && maps.Equal(a.Spec.Labels, b.Spec.Labels)
}

func (m *Map) setsChanged(next []*state.VolumeSet) {
	for _, s := range slices.Concat(m.sets, next) {
		m.due.nodes[s.Holder] = struct{}{}
		for _, f := range s.Former {
			m.due.nodes[f.Node] = struct{}{}
		}
	}
}

// Changes returns the nodes whose claims have to change, with the new claims. The caller stores them, and passes them
// to SetNode.
func (m *Map) Changes() (nodes []*state.Node) {
	e := claimEdits{m: m, claims: map[string]claimSet{}, inUse: map[string]claimSet{}}
	for key := range m.due.slots {
		e.settleSlot(key)
	}
	for _, id := range sorted(m.due.nodes) {
		e.settleNode(id)
	}
	m.due = newDueClaims()

	for _, id := range sorted(e.claims) {
		n := *m.nodes[id]
		n.Claims = slices.SortedFunc(maps.Keys(e.claims[id]), state.CompareClaims)
		if !slices.Equal(n.Claims, m.nodes[id].Claims) {
			nodes = append(nodes, &n)
		}
	}
	return nodes
}

// PlacingClaims returns the claims by which the tasks of a service are placed: those on holdings that it mounts, and
// that are in no volume set.
func (m *Map) PlacingClaims(s *state.Service) []state.NodeClaim {
	if waits, _ := state.WaitsForVolumes(s); !waits {
		return nil
	}

	return slices.DeleteFunc(m.inventory.Claims(s.Spec.Name), func(c state.NodeClaim) bool {
		isUnreported := c.Kind != "" && len(m.inventory.Claimed(c)) == 0
		return isUnreported || m.view.VolumeSetOf(c.Name) != nil || !c.IsMountedBy(s)
	})
}
