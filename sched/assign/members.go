package assign

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// Members returns what a node with a task in a network would be told about its services and endpoints, without their
// addresses in other networks. It reads all tasks.
func Members(v state.View, networkID string) state.Assignments {
	a := state.Assignments{Services: map[string]state.AssignedService{}, Endpoints: map[string]state.Endpoint{}}
	knows := func(id string) bool { return id == networkID }
	for _, s := range v.Services() {
		if b := newServiceBody(v, s); b != nil {
			a.Services[s.ID] = b.value(knows).(state.AssignedService)
		}
	}
	for _, t := range v.Tasks() {
		if !slices.ContainsFunc(t.Networks, func(l state.Attachment) bool { return knows(l.NetworkID) }) {
			continue
		}
		if b := newEndpointBody(v, t); b != nil {
			a.Endpoints[t.ID] = b.value(knows).(state.Endpoint)
		}
	}
	return a
}
