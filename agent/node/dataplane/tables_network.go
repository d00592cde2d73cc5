package dataplane

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/state"
)

// networkView is the part of a view that concerns one network. That network's table depends on nothing else.
type networkView struct {
	network   state.AssignedNetwork
	endpoints []state.Endpoint // ordered by task ID
	nodes     []netip.Addr     // the mesh address of each endpoint's node
	services  map[string]state.AssignedService
	needed    map[string]bool // by ID, whether a service is in view.stillNeeded
}

// networks divides the view and its endpoints by network ID.
func (v view) networks(endpoints []state.Endpoint) map[string]*networkView {
	out := make(map[string]*networkView, len(v.Networks))
	for id, n := range v.Networks {
		out[id] = &networkView{network: n, services: map[string]state.AssignedService{}, needed: map[string]bool{}}
	}
	needed := v.stillNeeded()
	addService := func(network, service string) {
		if s, ok := v.Services[service]; ok && out[network] != nil {
			out[network].services[service] = s
			out[network].needed[service] = needed[s.Name]
		}
	}
	for _, e := range endpoints {
		for id := range e.Addrs {
			if n := out[id]; n != nil {
				n.endpoints = append(n.endpoints, e)
				n.nodes = append(n.nodes, v.meshAddr(e.NodeID))
			}
			addService(id, e.ServiceID)
		}
	}
	for id, s := range v.Services {
		for network := range s.VIPs {
			addService(network, id)
		}
		for network := range s.Aliases {
			addService(network, id)
		}
	}
	return out
}

// builtNetworks holds the tables of networks by ID, so that a change rebuilds only the networks that it concerns.
type builtNetworks map[string]builtNetwork

type builtNetwork struct {
	from  *networkView
	table netstack.Network
}

// update returns the tables of the networks, ordered by ID, and keeps them unless b is nil. Their maps and slices are
// shared with earlier results, and must not be changed.
func (b builtNetworks) update(networks map[string]*networkView) (tables []netstack.Network) {
	maps.DeleteFunc(b, func(id string, old builtNetwork) bool { return !reflect.DeepEqual(old.from, networks[id]) })
	for _, id := range slices.Sorted(maps.Keys(networks)) {
		built, ok := b[id]
		if !ok {
			built = builtNetwork{from: networks[id], table: networks[id].table()}
		}
		if b != nil {
			b[id] = built
		}
		tables = append(tables, built.table)
	}
	return tables
}

// table computes the network's routes, VIPs and names.
func (v networkView) table() netstack.Network {
	n := v.network
	out := netstack.Network{
		ID: n.ID, Name: n.Name, Subnets: n.Subnets, Gateways: n.Gateways, Internal: n.Internal, Ingress: n.Ingress,
		Names: map[string][]netstack.Name{}, PTR: map[netip.Addr]string{},
	}
	for i, e := range v.endpoints {
		for _, a := range e.Addrs[n.ID] {
			out.Endpoints = append(out.Endpoints, netstack.Endpoint{Addr: a, Node: v.nodes[i]})
		}
	}
	tasks, peers := tasksWithFlows(v.endpoints), peersByService(v.endpoints)
	for _, id := range slices.Sorted(maps.Keys(v.services)) {
		s := v.services[id]
		for _, addr := range s.VIPs[n.ID] {
			vip := netstack.VIP{Addr: addr, Service: s.Name, Backends: backends(n.ID, addr, tasks[s.ID])}
			if v.needed[s.ID] {
				keepServing(vip.Backends)
			}
			addPeers(&vip, n.ID, peers[s.ID])
			out.VIPs = append(out.VIPs, vip)
		}
	}
	// The ingress network has no names: its tasks reach only the agent.
	if !n.Ingress {
		v.names(&out)
	}
	return out
}

// backends are a service's tasks that may get flows for one VIP: serving, or draining with old flows. Address families
// do not mix.
func backends(network string, vip netip.Addr, tasks []state.Endpoint) []netstack.Backend {
	var out []netstack.Backend
	for _, e := range tasks {
		for _, a := range e.Addrs[network] {
			if a.Is4() == vip.Is4() {
				out = append(out, netstack.Backend{Addr: a, Draining: e.State == state.EndpointDraining})
			}
		}
	}
	return out
}

// byState has addresses by the state of their tasks.
type byState map[state.EndpointState][]netip.Addr

// first returns the addresses of the first of the states that has some.
func (b byState) first(states ...state.EndpointState) []netip.Addr {
	for _, s := range states {
		if len(b[s]) > 0 {
			return b[s]
		}
	}
	return nil
}

// best returns the addresses of the serving tasks. Without any, it returns those of the draining tasks, or else those
// of the starting tasks.
func (b byState) best() []netip.Addr {
	return b.first(state.EndpointServing, state.EndpointDraining, state.EndpointUp)
}

// names fills in a network's DNS names and PTR records. Services come first: neither tasks nor containers can take
// their names.
func (v networkView) names(n *netstack.Network) {
	tasks := map[string]byState{}         // by service ID
	starting := map[string][]netip.Addr{} // by service ID
	var members, singles []state.Endpoint
	for _, e := range v.endpoints {
		addrs := e.Addrs[n.ID]
		if len(addrs) == 0 {
			continue
		}
		for _, a := range addrs {
			n.PTR[a] = e.Name
		}
		if e.ServiceID == e.TaskID {
			singles = append(singles, e)
			continue
		}
		members = append(members, e)
		if tasks[e.ServiceID] == nil {
			tasks[e.ServiceID] = byState{}
		}
		tasks[e.ServiceID][e.State] = append(tasks[e.ServiceID][e.State], addrs...)
		if e.Starting {
			starting[e.ServiceID] = append(starting[e.ServiceID], addrs...)
		}
	}
	for _, removed := range []bool{false, true} { // those that stay first
		for _, id := range slices.Sorted(maps.Keys(v.services)) {
			if s := v.services[id]; s.Removed == removed {
				v.serviceNames(n, s, tasks[id], starting[id])
			}
		}
	}
	v.taskNames(n, members)
	v.singleNames(n, singles)
}

// serviceNames adds a service's name and aliases (its VIP, or its tasks for dnsrr), each also as tasks.NAME and
// peers.NAME. The last tasks of a removed service keep their names until they have ended, except names that another
// service of the stack has taken. starting has the addresses of the tasks with Endpoint.Starting.
func (v networkView) serviceNames(n *netstack.Network, s state.AssignedService, tasks byState, starting []netip.Addr) {
	vips := s.VIPs[n.ID]
	running := tasks.first(state.EndpointServing, state.EndpointDraining)
	inNetwork := len(vips)+len(tasks)+len(s.Aliases[n.ID]) > 0
	gone := s.Removed && len(running) == 0
	if !inNetwork || gone {
		return
	}
	addrs := vips
	if len(addrs) == 0 {
		addrs = running
	}
	if len(addrs) == 0 {
		addrs = starting
	}
	peers := slices.Concat(tasks[state.EndpointServing], tasks[state.EndpointUp])
	for _, name := range append([]string{s.Name}, s.Aliases[n.ID]...) {
		taken := slices.ContainsFunc(n.Names[strings.ToLower(name)], func(o netstack.Name) bool {
			other := v.services[o.Owner]
			return o.Owner != s.ID && other.Stack == s.Stack && !other.Removed
		})
		if !s.Removed || !taken {
			addName(n.Names, name, netstack.Name{Owner: s.ID, Stack: s.Stack, Addrs: addrs})
			addName(n.Names, "tasks."+name, netstack.Name{Owner: s.ID, Stack: s.Stack, Addrs: tasks.best()})
			addName(n.Names, "peers."+name, netstack.Name{Owner: s.ID, Stack: s.Stack, Addrs: peers})
		}
	}
	for _, a := range vips {
		n.PTR[a] = s.Name
	}
}

// taskNames adds each task's container name, ID, short ID, host name and SLOT.SERVICE. A task has these names from its
// start, because peers may need to reach it before it is healthy. A name that several tasks share resolves to the tasks
// that serve.
func (v networkView) taskNames(n *netstack.Network, tasks []state.Endpoint) {
	type key struct{ service, name string }
	var order []key
	addrs := map[key]byState{}
	for _, e := range tasks {
		s := v.services[e.ServiceID]
		own := []string{e.Name, e.TaskID, short(e.TaskID), e.Hostname}
		if s.Name != "" && e.Slot > 0 {
			own = append(own, strconv.Itoa(e.Slot)+"."+s.Name)
		}
		for i, name := range own {
			k := key{e.ServiceID, strings.TrimSuffix(strings.ToLower(name), ".")}
			ofService := slices.ContainsFunc(n.Names[k.name], func(o netstack.Name) bool {
				return o.Stack == s.Stack || strings.EqualFold(v.services[o.Owner].Name, k.name)
			})
			if ofService || slices.Contains(own[:i], name) {
				continue
			}
			if addrs[k] == nil {
				order = append(order, k)
				addrs[k] = byState{}
			}
			addrs[k][e.State] = append(addrs[k][e.State], e.Addrs[n.ID]...)
		}
	}
	for _, k := range order {
		to := netstack.Name{Owner: k.service, Stack: v.services[k.service].Stack, Addrs: addrs[k].best()}
		addName(n.Names, k.name, to)
	}
}

// singleNames adds the names of containers of `docker run --network`. They cannot take the names of services.
func (v networkView) singleNames(n *netstack.Network, singles []state.Endpoint) {
	services := maps.Clone(n.Names)
	for _, e := range singles {
		for _, name := range append([]string{e.Name, e.Hostname}, e.Aliases[n.ID]...) {
			if _, taken := services[strings.ToLower(name)]; !taken {
				addName(n.Names, name, netstack.Name{Owner: e.TaskID, Addrs: e.Addrs[n.ID]})
			}
		}
	}
}

// short is the form of an ID that Docker's tools print.
func short(id string) string { return id[:min(12, len(id))] }

// addName adds the addresses of a name; several owners of one name share it, as with Docker's aliases. A name without
// addresses exists: the answer is empty, not NXDOMAIN.
func addName(names map[string][]netstack.Name, name string, to netstack.Name) {
	name = strings.TrimSuffix(strings.ToLower(name), ".")
	if name == "" {
		return
	}
	list := names[name]
	i := slices.IndexFunc(list, func(n netstack.Name) bool { return n.Owner == to.Owner })
	if i < 0 {
		to.Addrs = slices.Clone(to.Addrs)
		names[name] = append(list, to)
		return
	}
	for _, a := range to.Addrs {
		if !slices.Contains(list[i].Addrs, a) {
			list[i].Addrs = append(list[i].Addrs, a)
		}
	}
}
