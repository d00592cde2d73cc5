package dataplane

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/mesh"
	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/state"
)

// view is what tables and peers are computed from: the assignments of this node, seen from this node.
type view struct {
	state.Assignments
	self string // this node's ID
	// built has the networks of the last tables, and is updated by the next. It may be nil.
	built builtNetworks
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
	tasks := tasksWithFlows(endpoints)
	t.Services = v.services(endpoints)
	t.Networks = v.built.update(v.networks(endpoints))
	for _, id := range slices.Sorted(maps.Keys(v.Services)) {
		t.Ports = append(t.Ports, v.ingressPorts(v.Services[id], tasks[id])...)
	}
	t.Ports = append(t.Ports, v.hostPorts()...)
	v.addHabits(t, tasks)
	return t
}

// tasksWithFlows returns the serving and draining tasks, by service ID.
func tasksWithFlows(endpoints []state.Endpoint) map[string][]state.Endpoint {
	tasks := map[string][]state.Endpoint{}
	for _, e := range endpoints {
		if e.State != state.EndpointUp {
			tasks[e.ServiceID] = append(tasks[e.ServiceID], e)
		}
	}
	return tasks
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
		if s.Sleep != nil {
			port.ServiceID, port.Waits = s.ID, s.Sleep.Phase != ""
		}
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
