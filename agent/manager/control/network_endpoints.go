package control

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
)

// networkEndpoints are the tasks and services in a network, according to a manager's store or a worker's assignments.
type networkEndpoints struct {
	tasks    []taskEndpoint
	services []serviceEndpoint
	nodes    map[string]network.PeerInfo
}

type taskEndpoint struct {
	id, name, service, node string
	container               string // "" if there is none, or it is not known
	addrs                   []netip.Prefix
}

type serviceEndpoint struct {
	id, name string
	vips     []netip.Addr
	ports    []swarm.PortConfig
}

// holdsAddresses reports whether a task still has its addresses.
func holdsAddresses(t *state.Task) bool { return !state.Terminal(t.Status.State) && t.NodeID != "" }

// Attachment returns a task's attachment to a network.
func Attachment(t *state.Task, networkID string) (state.Attachment, bool) {
	i := slices.IndexFunc(t.Networks, func(a state.Attachment) bool { return a.NetworkID == networkID })
	if i < 0 {
		return state.Attachment{}, false
	}
	return t.Networks[i], true
}

func endpointsOf(v state.View, n *state.Network) networkEndpoints {
	u := networkEndpoints{nodes: map[string]network.PeerInfo{}}
	for _, node := range v.Nodes() {
		u.nodes[node.ID] = network.PeerInfo{Name: node.Name(), IP: nodeIP(node)}
	}
	for _, t := range v.Tasks() {
		if a, ok := Attachment(t, n.ID); ok && holdsAddresses(t) {
			row := taskEndpoint{id: t.ID, name: t.Name(), service: t.ServiceID, node: t.NodeID, addrs: a.Addresses}
			if c := t.Status.ContainerStatus; c != nil {
				row.container = c.ContainerID
			}
			u.tasks = append(u.tasks, row)
		}
	}
	for _, s := range v.Services() {
		if !visibleService(s) {
			continue
		}
		row := serviceEndpoint{id: s.ID, name: s.Spec.Name, ports: s.Endpoint.Ports}
		for _, vip := range s.Endpoint.VirtualIPs {
			if p, err := netip.ParsePrefix(vip.Addr); err == nil && vip.NetworkID == n.ID {
				row.vips = append(row.vips, p.Addr())
			}
		}
		u.services = append(u.services, row)
	}
	return u
}

func assignedEndpoints(a state.Assignments, networkID string) networkEndpoints {
	u := networkEndpoints{nodes: map[string]network.PeerInfo{}}
	for id, node := range a.Nodes {
		u.nodes[id] = network.PeerInfo{Name: cmp.Or(node.Hostname, id), IP: addrText(node.Mesh.Endpoint.Addr())}
	}
	for _, e := range a.Endpoints {
		row := taskEndpoint{id: e.TaskID, name: e.Name, service: e.ServiceID, node: e.NodeID}
		for _, addr := range e.Addrs[networkID] {
			for _, p := range a.Networks[networkID].Subnets {
				if p.Contains(addr) {
					row.addrs = append(row.addrs, netip.PrefixFrom(addr, p.Bits()))
				}
			}
		}
		if len(row.addrs) > 0 {
			u.tasks = append(u.tasks, row)
		}
	}
	for _, s := range a.Services {
		u.services = append(u.services,
			serviceEndpoint{id: s.ID, name: s.Name, vips: s.VIPs[networkID], ports: s.Ports})
	}
	return u
}

// addrText returns an address, or an empty text for none: clients parse it.
func addrText(a netip.Addr) string {
	if !a.IsValid() {
		return ""
	}
	return a.String()
}

// show adds a network's tasks on all nodes, and the nodes that carry it, to a response. If verbose is set, it also adds
// the services with their virtual IPs and tasks.
func (u networkEndpoints) show(n *network.Inspect, verbose bool) {
	n.Containers = make(map[string]network.EndpointResource, len(u.tasks))
	byService := map[string][]network.Task{}
	peers := map[string]bool{}
	slices.SortFunc(u.tasks, func(a, b taskEndpoint) int { return cmp.Compare(a.name, b.name) })
	for _, t := range u.tasks {
		e := network.EndpointResource{Name: t.name, EndpointID: t.id}
		for _, p := range t.addrs {
			if p.Addr().Is4() {
				e.IPv4Address = p.String()
			} else {
				e.IPv6Address = p.String()
			}
		}
		n.Containers[cmp.Or(t.container, t.id)] = e
		peers[t.node] = true
		row := network.Task{Name: t.name, EndpointID: t.id, Info: map[string]string{"Host IP": u.nodes[t.node].IP}}
		if len(t.addrs) > 0 {
			row.EndpointIP = t.addrs[0].Addr().String()
		}
		byService[t.service] = append(byService[t.service], row)
	}
	for id := range peers {
		if p, ok := u.nodes[id]; ok {
			n.Peers = append(n.Peers, p)
		}
	}
	slices.SortFunc(n.Peers,
		func(a, b network.PeerInfo) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.IP, b.IP)) })
	if !verbose {
		return
	}
	n.Services = map[string]network.ServiceInfo{}
	for _, s := range u.services {
		if len(s.vips) == 0 && len(byService[s.id]) == 0 {
			continue
		}
		info := network.ServiceInfo{Ports: []string{}, Tasks: byService[s.id]}
		// The API has room for one address: IPv4, as in Docker.
		if i := slices.IndexFunc(s.vips, netip.Addr.Is4); i >= 0 {
			info.VIP = s.vips[i].String()
		} else if len(s.vips) > 0 {
			info.VIP = s.vips[0].String()
		}
		for _, p := range s.ports {
			info.Ports = append(info.Ports,
				"Target: "+strconv.Itoa(int(p.TargetPort))+", Publish: "+strconv.Itoa(int(p.PublishedPort)))
		}
		n.Services[s.name] = info
	}
}

func nodeIP(n *state.Node) string {
	if a := n.Mesh.Endpoint.Addr(); a.IsValid() || !validate.IsAddr(n.Status.Addr) {
		return addrText(a)
	}
	return n.Status.Addr
}

// UsedNetworks returns the networks that a service or a task is in. On a worker, these are all that it carries.
func (b *Backend) UsedNetworks() map[string]bool {
	used := map[string]bool{}
	c, ok := b.Node.Cluster()
	if !ok {
		for _, e := range b.Node.Assignments().Endpoints {
			for id := range e.Addrs {
				used[id] = true
			}
		}
		return used
	}
	v := b.visible(c.Store().View())
	for _, s := range v.Services() {
		for _, a := range s.Spec.TaskTemplate.Networks {
			used[a.Target] = visibleService(s) || used[a.Target]
		}
	}
	for _, t := range v.Tasks() {
		for _, a := range t.Networks {
			used[a.NetworkID] = holdsAddresses(t) || used[a.NetworkID]
		}
	}
	return used
}

// usedBy names a service or a task that needs the network; "" if there is none. Tasks that are stopping do not count:
// the removal waits for them.
func usedBy(v state.View, n *state.Network) string {
	for _, s := range v.Services() {
		if !visibleService(s) {
			continue
		}
		for _, a := range s.Spec.TaskTemplate.Networks {
			if a.Target == n.ID {
				return "service " + s.Spec.Name
			}
		}
	}
	if n.Spec.Ingress {
		return ""
	}
	for _, t := range v.Tasks() {
		if _, ok := Attachment(t, n.ID); !ok || !holdsAddresses(t) ||
			state.Rank(t.DesiredState) > state.Rank(swarm.TaskStateRunning) {
			continue
		}
		if t.Single() {
			return "container " + t.Name()
		}
		if s := v.Service(t.ServiceID); s != nil && visibleService(s) {
			return "task " + t.Name()
		}
	}
	return ""
}

// HoldsNetworks reports whether a task prevents the removal of its networks.
func HoldsNetworks(t *state.Task) bool {
	return holdsAddresses(t) && state.Rank(t.DesiredState) <= state.Rank(swarm.TaskStateRunning)
}
