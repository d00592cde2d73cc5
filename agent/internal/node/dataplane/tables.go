package dataplane

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/mesh"
	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/raft/state"
)

// view is what tables and peers are computed from: the assignments of this node, seen from this node.
type view struct {
	state.Assignments
	self string // this node's ID
}

// meshAddr is a node's own address in the mesh; zero while it has none.
func (v view) meshAddr(node string) netip.Addr { return v.Nodes[node].Mesh.Addr }

// MeshSubnet derives the subnet of all mesh addresses from this node's own address. It is invalid if own is invalid.
func MeshSubnet(own netip.Addr) netip.Prefix {
	return netip.PrefixFrom(own, manager.MeshSubnet.Bits()).Masked()
}

// reachable reports whether packets can be sent to a task: it is on this node, or its node has a mesh address.
func (v view) reachable(e state.Endpoint) bool {
	return e.NodeID == v.self || v.meshAddr(e.NodeID).IsValid()
}

// endpoints returns the endpoints ordered by task ID, so that equal assignments make equal tables.
func (v view) endpoints() []state.Endpoint {
	out := make([]state.Endpoint, 0, len(v.Endpoints))
	for _, id := range slices.Sorted(maps.Keys(v.Endpoints)) {
		if e := v.Endpoints[id]; v.reachable(e) {
			out = append(out, e)
		}
	}
	return out
}

// tables computes the data plane's tables from what the leader assigned.
func (v view) tables() *netstack.Tables {
	t := &netstack.Tables{Self: v.meshAddr(v.self), MeshSubnet: MeshSubnet(v.meshAddr(v.self))}
	endpoints := v.endpoints()
	tasks := map[string][]state.Endpoint{} // of each service, those that may have flows
	for _, e := range endpoints {
		if e.State != state.EndpointUp {
			tasks[e.ServiceID] = append(tasks[e.ServiceID], e)
		}
	}
	t.Services = v.services(endpoints)
	for _, id := range slices.Sorted(maps.Keys(v.Networks)) {
		t.Networks = append(t.Networks, v.network(v.Networks[id], endpoints, tasks))
	}
	for _, id := range slices.Sorted(maps.Keys(v.Services)) {
		t.Ports = append(t.Ports, v.ingressPorts(v.Services[id], tasks[id])...)
	}
	t.Ports = append(t.Ports, v.hostPorts()...)
	v.addHabits(t, tasks)
	return t
}

// services returns the ID of the service of each address. Containers of `docker run --network` have none.
func (v view) services(endpoints []state.Endpoint) map[netip.Addr]string {
	out := make(map[netip.Addr]string, len(endpoints)+len(v.Services))
	add := func(service string, byNetwork map[string][]netip.Addr) {
		for _, addrs := range byNetwork {
			for _, a := range addrs {
				out[a] = service
			}
		}
	}
	for _, e := range endpoints {
		if e.ServiceID != e.TaskID {
			add(e.ServiceID, e.Addrs)
		}
	}
	for _, s := range v.Services {
		add(s.ID, s.VIPs)
	}
	return out
}

// network is one network's routes, VIPs and names.
func (v view) network(
	n state.AssignedNetwork, endpoints []state.Endpoint, tasks map[string][]state.Endpoint,
) netstack.Network {
	out := netstack.Network{
		ID: n.ID, Name: n.Name, Subnets: n.Subnets, Gateways: n.Gateways, Internal: n.Internal, Ingress: n.Ingress,
		Names: map[string][]netstack.Name{}, PTR: map[netip.Addr]string{},
	}
	for _, e := range endpoints {
		for _, a := range e.Addrs[n.ID] {
			out.Endpoints = append(out.Endpoints, netstack.Endpoint{Addr: a, Node: v.meshAddr(e.NodeID)})
		}
	}
	peers := peersByService(endpoints)
	for _, id := range slices.Sorted(maps.Keys(v.Services)) {
		s := v.Services[id]
		for _, addr := range s.VIPs[n.ID] {
			vip := netstack.VIP{Addr: addr, Service: s.Name, Backends: backends(n.ID, addr, tasks[s.ID])}
			addPeers(&vip, n.ID, peers[s.ID])
			out.VIPs = append(out.VIPs, vip)
		}
	}
	// The ingress network has no names: its tasks reach only the agent.
	if !n.Ingress {
		v.names(&out, endpoints)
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
func (v view) names(n *netstack.Network, endpoints []state.Endpoint) {
	tasks := map[string]byState{}         // by service ID
	starting := map[string][]netip.Addr{} // by service ID
	var members, singles []state.Endpoint
	for _, e := range endpoints {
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
		for _, id := range slices.Sorted(maps.Keys(v.Services)) {
			if s := v.Services[id]; s.Removed == removed {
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
func (v view) serviceNames(n *netstack.Network, s state.AssignedService, tasks byState, starting []netip.Addr) {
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
			other := v.Services[o.Owner]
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
func (v view) taskNames(n *netstack.Network, tasks []state.Endpoint) {
	type key struct{ service, name string }
	var order []key
	addrs := map[key]byState{}
	for _, e := range tasks {
		s := v.Services[e.ServiceID]
		own := []string{e.Name, e.TaskID, short(e.TaskID), e.Hostname}
		if s.Name != "" && e.Slot > 0 {
			own = append(own, strconv.Itoa(e.Slot)+"."+s.Name)
		}
		for i, name := range own {
			k := key{e.ServiceID, strings.TrimSuffix(strings.ToLower(name), ".")}
			ofService := slices.ContainsFunc(n.Names[k.name], func(o netstack.Name) bool {
				return o.Stack == s.Stack || strings.EqualFold(v.Services[o.Owner].Name, k.name)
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
		to := netstack.Name{Owner: k.service, Stack: v.Services[k.service].Stack, Addrs: addrs[k].best()}
		addName(n.Names, k.name, to)
	}
}

// singleNames adds the names of containers of `docker run --network`. They cannot take the names of services.
func (v view) singleNames(n *netstack.Network, singles []state.Endpoint) {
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

// ingressPorts are a service's published ports that every node serves, with its tasks that may have flows.
func (v view) ingressPorts(s state.AssignedService, tasks []state.Endpoint) []netstack.Port {
	if len(s.Ports) == 0 {
		return nil
	}
	backends, former := v.portBackends(tasks...)
	out := make([]netstack.Port, 0, len(s.Ports))
	for _, p := range s.Ports {
		if !state.Ingress(p) || p.PublishedPort == 0 {
			continue
		}
		port := newPort(p, s.Name, backends)
		if len(s.PublishAt) > 0 {
			port.At = s.PublishAt[state.PortName(p)]
		}
		if len(former) > 0 {
			port.Backends = slices.Clone(backends)
		}
		for i, ports := range former {
			port.Backends[i].Target = ports.Target(p)
		}
		out = append(out, port)
	}
	return out
}

// newPort returns a published port of a service. Its ports share their backends, because they may be thousands.
func newPort(p swarm.PortConfig, service string, backends []netstack.PortBackend) netstack.Port {
	return netstack.Port{
		Protocol: string(state.Protocol(p)),
		Port:     uint16(p.PublishedPort),
		Target:   uint16(p.TargetPort),
		Host:     !state.Ingress(p),
		Service:  service,
		Backends: backends,
	}
}

// portBackends returns the backends for tasks, and by their indexes the former ports of those that have some.
func (v view) portBackends(tasks ...state.Endpoint) ([]netstack.PortBackend, map[int]state.FormerPorts) {
	var backends []netstack.PortBackend
	former := map[int]state.FormerPorts{}
	for _, e := range tasks {
		if b, ok := v.portBackend(e); ok {
			if len(e.FormerPorts) > 0 {
				former[len(backends)] = e.FormerPorts
			}
			backends = append(backends, b)
		}
	}
	return slices.Clip(backends), former
}

// portBackend is how published ports reach a task: at its ingress address, or at any it has.
func (v view) portBackend(e state.Endpoint) (netstack.PortBackend, bool) {
	b := netstack.PortBackend{Draining: e.State == state.EndpointDraining}
	if e.NodeID != v.self {
		b.Node = v.meshAddr(e.NodeID)
	}
	for _, id := range slices.Sorted(maps.Keys(e.Addrs)) {
		ingress := v.Networks[id].Ingress
		if addrs := e.Addrs[id]; len(addrs) > 0 && (ingress || !b.Addr.IsValid()) {
			b.Addr, b.Addr6 = addrs[0], netip.Addr{}
			if six := slices.IndexFunc(addrs, netip.Addr.Is6); six > 0 {
				b.Addr6 = addrs[six]
			}
			if ingress {
				break
			}
		}
	}
	return b, b.Addr.IsValid()
}

// hostPorts returns the host-mode ports, which tasks of this node publish on this node only.
func (v view) hostPorts() []netstack.Port {
	var out []netstack.Port
	for _, id := range slices.Sorted(maps.Keys(v.Tasks)) {
		t := v.Tasks[id]
		e, ok := v.Endpoints[id]
		if !ok || t.EndpointSpec == nil || e.State == state.EndpointUp {
			continue
		}
		backends, _ := v.portBackends(e)
		for _, p := range t.EndpointSpec.Ports {
			if !state.Ingress(p) && p.PublishedPort != 0 {
				port := newPort(p, t.Task.ServiceName, backends)
				port.At = t.PublishedAt(p)
				out = append(out, port)
			}
		}
	}
	return out
}

// peers are the other nodes of the mesh. A node may send from its own mesh address and from the addresses of the tasks
// that the leader has assigned to it, and from no others.
func (v view) peers() ([]mesh.Peer, error) {
	allowed := map[string][]netip.Prefix{}
	for _, e := range v.endpoints() {
		for _, addrs := range e.Addrs {
			for _, a := range addrs {
				allowed[e.NodeID] = append(allowed[e.NodeID], netip.PrefixFrom(a, a.BitLen()))
			}
		}
	}
	var out []mesh.Peer
	var errs []error // one node's invalid key must not disconnect the others
	for _, id := range slices.Sorted(maps.Keys(v.Nodes)) {
		n := v.Nodes[id]
		if id == v.self || n.Mesh.PublicKey == "" || !n.Mesh.Addr.IsValid() {
			continue
		}
		key, err := mesh.ParsePublicKey(n.Mesh.PublicKey)
		var next mesh.PublicKey
		if err == nil && n.Mesh.NextKey != "" {
			next, err = mesh.ParsePublicKey(n.Mesh.NextKey)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("node %s: %w", id, err))
			continue
		}
		ips := append(allowed[id], netip.PrefixFrom(n.Mesh.Addr, n.Mesh.Addr.BitLen()))
		slices.SortFunc(ips, func(a, b netip.Prefix) int { return a.Addr().Compare(b.Addr()) })
		out = append(out, mesh.Peer{Key: key, Next: next, Node: id, Endpoint: n.Mesh.Endpoint, AllowedIPs: ips})
	}
	return out, errors.Join(errs...)
}
