package dataplane

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/state"
)

// addHabits gives this node's tasks the Compose behavior state.HabitNames, if their service has asked for it: a task
// reaches itself by its service's names, and published ports reach it at the address of its host name. tasks holds the
// serving and draining tasks, by service ID.
func (v view) addHabits(t *netstack.Tables, tasks map[string][]state.Endpoint) {
	for id, own := range v.Tasks {
		e, ok := v.Endpoints[id]
		isReplica := !own.Task.Hook && !own.Task.OneOff
		if !ok || !isReplica || !state.HabitNames.In(own.ServiceLabels) {
			continue
		}
		v.addFallback(t, &own.Task, e)
		// Once it serves beside other replicas, a task's calls to its own service are balanced as usual.
		otherServing := func(o state.Endpoint) bool { return o.TaskID != id && o.State == state.EndpointServing }
		if e.State == state.EndpointUp || !slices.ContainsFunc(tasks[e.ServiceID], otherServing) {
			v.addOwnNames(t, e, state.TaskFixedAddresses(&own.Spec))
		}
	}
}

// addOwnNames makes the name and aliases of a task's service resolve to the task itself, in its own queries only. They
// get the addresses on its interfaces, so that it can bind to them.
func (v view) addOwnNames(t *netstack.Tables, e state.Endpoint, fixed []netip.Addr) {
	s := v.Services[e.ServiceID]
	for i := range t.Networks {
		n := &t.Networks[i]
		if n.Ingress || len(e.Addrs[n.ID]) == 0 {
			continue
		}
		var addrs []netip.Addr
		for _, own := range e.Addrs[n.ID] {
			addrs = append(addrs, state.FixedIn(n.Subnets, fixed, netip.PrefixFrom(own, 0)).Addr())
		}
		names := map[string][]netip.Addr{}
		for _, name := range append([]string{s.Name}, s.Aliases[n.ID]...) {
			name = strings.ToLower(name)
			if len(n.Names[name]) == 1 { // services may share an alias
				names[name] = addrs
			}
		}
		if n.Own == nil {
			n.Own = map[string]map[string][]netip.Addr{}
		}
		n.Own[e.TaskID] = names
	}
}

// addFallback gives published ports a second address to try if the task refuses a connection: its address in its first
// network other than ingress. The task's host name resolves to that address, so it may listen only there.
func (v view) addFallback(t *netstack.Tables, task *state.Task, e state.Endpoint) {
	first := slices.IndexFunc(task.Networks, func(a state.Attachment) bool { return !v.Networks[a.NetworkID].Ingress })
	b, ok := v.portBackend(e)
	if !ok || first < 0 {
		return
	}
	if addrs := e.Addrs[task.Networks[first].NetworkID]; len(addrs) > 0 && addrs[0] != b.Addr {
		if t.Fallbacks == nil {
			t.Fallbacks = map[netip.Addr]netip.Addr{}
		}
		t.Fallbacks[b.Addr] = addrs[0]
	}
}

// peersByService returns the tasks that addPeers has to handle, by service ID.
func peersByService(endpoints []state.Endpoint) map[string][]state.Endpoint {
	peers := map[string][]state.Endpoint{}
	for _, e := range endpoints {
		if e.Starting || e.Sole {
			peers[e.ServiceID] = append(peers[e.ServiceID], e)
		}
	}
	return peers
}

// addPeers applies the Compose behavior state.HabitPeers to a service's VIP in a network. Tasks that are still starting
// receive the VIP's flows while no task is healthy, and the connections of a sole replica come from the VIP. Published
// ports and sites do not use VIPs, so their clients still reach only healthy tasks.
func addPeers(vip *netstack.VIP, network string, peers []state.Endpoint) {
	for _, e := range peers {
		for _, a := range e.Addrs[network] {
			if a.Is4() != vip.Addr.Is4() {
				continue
			}
			if e.Starting {
				vip.Starting = append(vip.Starting, a)
			}
			if e.Sole {
				vip.Sources = append(vip.Sources, a)
			}
		}
	}
}
