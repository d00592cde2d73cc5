package locality

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// Rules gives this package the scheduler's rules about constraints and tasks. A placement p may be nil.
type Rules interface {
	// Pinned returns the only node of the view that the constraints select by its name, ID, address or label, or nil.
	// If none matches yet, it returns an empty node.
	Pinned(v state.View, p *swarm.Placement) *state.Node
	// Placeable reports whether a node satisfies the constraints and platforms.
	Placeable(p *swarm.Placement, n *state.Node) bool
	// Live reports whether a task should run.
	Live(t *state.Task) bool
}

// SeparateVolumes returns the volumes that a new service, pinned to one node, gets empty although other nodes have
// volumes of the same names. sched.SeparateVolumes lists the conditions.
func SeparateVolumes(v state.View, s *state.Service, c Rules) []string {
	if node := newlyPinned(v, s, c); node != nil {
		return separateVolumes(v, state.NewInventory(v), s, node, c)
	}
	return nil
}

// getsSeparateVolumes reports whether a service has SeparateVolumes, so that only its constraints place it.
func (m *Map) getsSeparateVolumes(s *state.Service) bool {
	node := newlyPinned(m.view, s, m.rules)
	return node != nil && len(separateVolumes(m.view, m.inventory, s, node, m.rules)) > 0
}

// newlyPinned returns the node to which a new service with one task is pinned, or nil for any other service.
func newlyPinned(v state.View, s *state.Service, c Rules) *state.Node {
	_, single := state.WaitsForVolumes(s)
	changed := s.SpecVersion > 1 || s.PreviousSpec != nil
	if !single || changed || s.Mode().Job() || state.SharesVolumes(&s.Spec) {
		return nil
	}
	return c.Pinned(v, s.Spec.TaskTemplate.Placement)
}

func separateVolumes(v state.View, inv *state.Inventory, s *state.Service, node *state.Node, c Rules) (names []string) {
	r := newSpec(s.Revision(), nil)
	for _, name := range r.volumes {
		switch {
		case v.VolumeSetOf(name) != nil, isTemplate(name):
			return nil
		case inv.Find(node.ID, name).Exists():
		case !r.writes(name), mayHoldDataOf(inv, name, s.Spec.Name):
			return nil
		case len(inv.Named(name)) > 0, isComingElsewhere(v, name, s, node, c):
			names = append(names, name)
		}
	}
	return names
}

// mayHoldDataOf reports whether a volume was prepared with `volume create`, was lost with its node, or belonged to an
// earlier service of the same name.
func mayHoldDataOf(inv *state.Inventory, volume, service string) bool {
	if slices.ContainsFunc(inv.Lost(), func(h state.Holding) bool { return h.Name == volume }) {
		return true
	}

	return slices.ContainsFunc(inv.Named(volume), func(h state.Holding) bool {
		isClaimant := func(c state.Claim) bool { return c.Service == service }
		return h.Service == service || isMadeByHand(h) || slices.ContainsFunc(inv.Claimants(h), isClaimant)
	})
}

// isComingElsewhere reports whether another service is about to create a volume on another node than that of s.
func isComingElsewhere(v state.View, volume string, s *state.Service, node *state.Node, c Rules) bool {
	away := func(t *state.Task) bool { return c.Live(t) && t.NodeID != "" && t.NodeID != node.ID }
	return slices.ContainsFunc(v.Services(), func(o *state.Service) bool {
		spec := &o.Spec.TaskTemplate
		if o.ID == s.ID || o.PendingDelete || !slices.Contains(state.LocalVolumes(spec.ContainerSpec), volume) {
			return false
		}
		excluded := node.ID != "" && !c.Placeable(spec.Placement, node)
		return excluded || slices.ContainsFunc(v.TasksByService(o.ID), away)
	})
}
