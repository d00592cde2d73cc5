package dataplane

import (
	"net/netip"
	"time"

	"github.com/meshswarm/meshswarm/netstack/gate"
	"github.com/meshswarm/meshswarm/state"
)

// leaderDelay is how much longer than the limit of a phase a gate stays closed. After that the node has probably lost
// the leader, and the service may well be running.
const leaderDelay = 15 * time.Second

// gates returns the gates of the services, and the stacks of the tasks that may bypass one, by their addresses.
func (v view) gates() (specs map[string]gate.Spec, members map[netip.Addr]string) {
	stacks := map[string]bool{}
	for _, s := range v.Services {
		if s.Sleep != nil {
			stacks[s.Stack] = true
		}
	}
	if len(stacks) == 0 {
		return nil, nil
	}

	members = map[netip.Addr]string{}
	addrsOf := map[string][]netip.Addr{} // by service
	for _, e := range v.Endpoints {
		stack := v.Services[e.ServiceID].Stack
		if !stacks[stack] {
			continue
		}
		for _, addrs := range e.Addrs {
			for _, a := range addrs {
				members[a] = stack
			}
			addrsOf[e.ServiceID] = append(addrsOf[e.ServiceID], addrs...)
		}
	}

	specs = map[string]gate.Spec{}
	for id, s := range v.Services {
		if s.Sleep != nil {
			specs[id] = gateSpec(s, addrsOf)
		}
	}
	return specs, members
}

func gateSpec(s state.AssignedService, addrsOf map[string][]netip.Addr) gate.Spec {
	spec := gate.Spec{Stack: s.Stack, Idle: s.Sleep.After, Closed: s.Sleep.Phase != "", Since: s.Sleep.Since}
	if limit := s.Sleep.Phase.Limit(); limit > 0 {
		spec.Limit = limit + leaderDelay
	}
	for _, caller := range s.Sleep.Callers {
		spec.Callers = append(spec.Callers, addrsOf[caller]...)
	}
	return spec
}

// UseTask keeps the stack of one of this node's tasks awake, until done is called.
func (as *Assignments) UseTask(id string) (done func()) {
	g := as.Gates.Of(as.Get().Tasks[id].Task.ServiceID, netip.Addr{})
	g.Enter(nil)
	return g.Leave
}
