package volumeset

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// awaitsFinal reports whether a set whose services are gone keeps its policy, because a place lacks their last writes.
func (p *Planner) awaitsFinal(s *state.VolumeSet) bool {
	if !s.Policy.Active() {
		return false
	}
	if !s.Arriving && !hasAll(p.View.Node(s.Holder), s.Volumes) {
		return false
	}
	if s.Policy.OffSite == state.SwarmStore && p.storeID() == "" {
		return false
	}
	p.plan.Tasks = true
	return p.inUse(s) || !s.HasFinal(s.Holder) ||
		slices.ContainsFunc(s.Places(), func(id string) bool { return !s.HasFinal(id) })
}

// isStopped reports whether all services of a set belong to stopped or sleeping stacks.
func (p *Planner) isStopped(s *state.VolumeSet) bool {
	services := p.services(s)
	return len(services) > 0 &&
		!slices.ContainsFunc(services, func(o *state.Service) bool { return !o.IsStopped() })
}

// lastManagerStops reports whether the swarm's only manager is shutting down cleanly. No failover can happen without
// it, so the holders are released from their leases. That is an ordinary change of terms: when the manager is back, a
// failover is possible only after the holder has confirmed its lease again.
func (p *Planner) lastManagerStops() bool {
	managers := slices.DeleteFunc(p.View.Nodes(), func(n *state.Node) bool { return n.Role != swarm.NodeRoleManager })
	return len(managers) == 1 && managers[0].Leaving && managers[0].Status.State == swarm.NodeStateReady
}
