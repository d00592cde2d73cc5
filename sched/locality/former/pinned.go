package former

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
func SeparateVolumes(v state.View, s *state.Service, c Rules) (names []string) {
	_, single := state.WaitsForVolumes(s)
	changed := s.SpecVersion > 1 || s.PreviousSpec != nil
	if !single || changed {
		return nil
	}
	if s.Mode().Job() || state.SharesVolumes(&s.Spec) {
		return nil
	}
	r := newSpec(s.Revision(), nil)
	node := c.Pinned(v, r.Spec.Placement)
	if node == nil {
		return nil
	}
	for _, name := range r.volumes {
		switch {
		case v.VolumeSetOf(name) != nil, isTemplate(name):
			return nil
		case node.Volume(name) != nil:
		case !r.writes(name), mayHoldDataOf(v, name, s.Spec.Name):
			return nil
		case usedElsewhere(v, name, s, node, c):
			names = append(names, name)
		}
	}
	return names
}

// mayHoldDataOf reports whether a volume was prepared with `volume create`, was lost with its node, or belonged to an
// earlier service of the same name.
func mayHoldDataOf(v state.View, volume, service string) bool {
	if c := v.Cluster(); c != nil &&
		slices.ContainsFunc(c.LostVolumes, func(l state.LostVolume) bool { return l.Name == volume }) {
		return true
	}
	return slices.ContainsFunc(v.Nodes(), func(n *state.Node) bool {
		x := n.Volume(volume)
		if x == nil {
			return false
		}
		byHand := owner{x.Service, x.Slot} == owner{}
		wasUsed := slices.Contains(n.UsedDuplicates, state.UsedDuplicate{Volume: volume, Service: service})
		return x.Service == service || byHand || wasUsed
	})
}

// usedElsewhere reports whether a volume that the node of a service lacks is on another node, or is about to be.
func usedElsewhere(v state.View, volume string, s *state.Service, node *state.Node, c Rules) bool {
	if slices.ContainsFunc(v.Nodes(), func(n *state.Node) bool { return n.Volume(volume) != nil }) {
		return true
	}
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
