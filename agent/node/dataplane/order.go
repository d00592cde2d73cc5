package dataplane

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/state"
)

// StopsElsewhere reports whether a task of one of the named services is stopping on a node other than self, in a
// network that this node has.
func StopsElsewhere(a state.Assignments, self string, services []string) bool {
	for _, e := range a.Endpoints {
		isStopping := e.State == state.EndpointDraining && e.NodeID != self
		if isStopping && slices.Contains(services, a.Services[e.ServiceID].Name) {
			return true
		}
	}
	return false
}

// stillNeeded returns the names of the services that this node's stopping tasks depend on.
func (v view) stillNeeded() map[string]bool {
	needed := map[string]bool{}
	for _, t := range v.Tasks {
		isOrdered := state.Rank(t.Task.DesiredState) >= state.Rank(swarm.TaskStateShutdown)
		if !isOrdered || state.Terminal(t.Task.Status.State) {
			continue
		}
		for _, c := range t.Order.Needs {
			needed[c.Service] = true
		}
	}
	return needed
}

// keepServing lets draining backends take new flows, unless another one serves. When a node stops, the leader drains
// all its tasks at once, but dependencies run on for the last calls of their dependents.
func keepServing(backends []netstack.Backend) {
	if slices.ContainsFunc(backends, func(b netstack.Backend) bool { return !b.Draining }) {
		return
	}
	for i := range backends {
		backends[i].Draining = false
	}
}
