package sched

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
)

// keepGuards gives the previous spec of a service the guards that a rollback to it would take from any URL, and keeps
// the ways to its guarded ports closed.
//
// The result may rely on the guards of other services. So it also drafts the swarm's object, as package control does
// for a change of sites: of two such changes, the later one is refused, and decided again.
func (u *updater) keepGuards(present *state.Service, previous *swarm.ServiceSpec) {
	if previous.Labels[state.LabelWeb] == "" && present.Spec.Labels[state.LabelWeb] == "" {
		return
	}

	changesSites := previous.Labels[state.LabelWeb] != present.Spec.Labels[state.LabelWeb]
	sites := u.b.sites()
	siteguard.KeepInRollback(sites, previous)
	if changesSites && sites.HasGuards() && !u.b.isSetAside(u.b.cluster) {
		u.draft.put(u.b.cluster.Clone())
	}
}
