package sched

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched/constraint"
	"github.com/meshswarm/meshswarm/sched/locality"
	"github.com/meshswarm/meshswarm/state"
)

// SeparateVolumes returns the volumes that a service gets new and empty, although other nodes use their names. That is
// how the members of etcd or MinIO are often created. It applies only to a service with one task that is not a job, has
// never been changed, is pinned to a node, and writes to every volume that this node lacks. Others wait for the data,
// and so does a service with state.SharesVolumes.
func SeparateVolumes(v state.View, s *state.Service) (names []string) {
	return locality.SeparateVolumes(v, s, placementRules{})
}

// placementRules implements locality.Rules.
type placementRules struct{}

func (placementRules) Live(t *state.Task) bool { return live(t) }

func (placementRules) Placeable(p *swarm.Placement, n *state.Node) bool { return Placeable(p)(n) }

func (placementRules) Pinned(v state.View, p *swarm.Placement) *state.Node {
	if p == nil {
		return nil
	}
	c := constraint.Parse(p.Constraints)
	if !c.SelectsNodes() {
		return nil
	}
	found := &state.Node{}
	for _, n := range v.Nodes() {
		if c.Match(n) {
			if found.ID != "" {
				return nil
			}
			found = n
		}
	}
	return found
}
