package dataplane

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/state"
)

// Resolve returns the tasks that a connection to a name or an address may reach in one network, by the tables that a
// node in that network has. known is false if nothing in the network has that name or address.
func Resolve(store state.View, networkID, host string) (targets []api.Target, known bool) {
	v := view{Assignments: assign.Members(store, networkID)}
	var endpoints []state.Endpoint
	owners := map[netip.Addr]string{}
	for _, id := range slices.Sorted(maps.Keys(v.Endpoints)) {
		e := v.Endpoints[id]
		endpoints = append(endpoints, e)
		for _, a := range e.Addrs[networkID] {
			owners[a] = id
		}
	}
	v.Networks = map[string]state.AssignedNetwork{networkID: {ID: networkID}}
	n := v.networks(endpoints)[networkID].table()
	var addrs []netip.Addr
	if a, err := netip.ParseAddr(host); err == nil {
		addrs = append(addrs, a.Unmap())
	} else if network := store.Network(networkID); network != nil {
		name := strings.TrimSuffix(strings.ToLower(host), ".")
		if _, known = n.Names[name]; !known {
			name = strings.TrimSuffix(name, "."+strings.ToLower(network.Spec.Name))
			_, known = n.Names[name]
		}
		for _, owner := range n.Names[name] {
			addrs = append(addrs, owner.Addrs...)
		}
	}
	for _, vip := range n.VIPs {
		if slices.Contains(addrs, vip.Addr) {
			known = true
			for _, b := range vip.Backends {
				if !b.Draining {
					addrs = append(addrs, b.Addr)
				}
			}
		}
	}
	for _, a := range addrs {
		if task := owners[a]; task != "" {
			targets = append(targets, api.Target{Task: task, Addr: a})
		}
	}
	return targets, known || targets != nil
}
