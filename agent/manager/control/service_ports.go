package control

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
)

// newPorts returns the published ports of a service that its old spec did not have.
func newPorts(s, old *state.Service) []swarm.PortConfig {
	var out []swarm.PortConfig
	if s.Spec.EndpointSpec == nil {
		return nil
	}
	had := map[swarm.PortConfig]bool{}
	if old != nil && old.Spec.EndpointSpec != nil {
		if slices.Equal(old.Spec.EndpointSpec.Ports, s.Spec.EndpointSpec.Ports) {
			return nil
		}
		for _, p := range old.Spec.EndpointSpec.Ports {
			had[p] = true
		}
	}
	for _, p := range s.Spec.EndpointSpec.Ports {
		if !had[p] {
			out = append(out, p)
		}
	}
	return out
}

// checkIngress rejects published ports if there is no ingress network.
func checkIngress(v state.View, ports []swarm.PortConfig) error {
	if ingressNetwork(v) != nil {
		return nil
	}
	if slices.ContainsFunc(ports, state.Ingress) {
		return apierr.Invalid("service needs ingress network, but no ingress network is present")
	}
	return nil
}

func ingressNetwork(v state.View) *state.Network {
	for _, n := range v.Networks() {
		if n.Spec.Ingress && visibleNetwork(n) {
			return n
		}
	}
	return nil
}

// checkPrivileged rejects ports that ready nodes would have to open, and may not. The error names all these nodes.
func checkPrivileged(v state.View, s *state.Service, ports []swarm.PortConfig) error {
	fits := func(*state.Node) bool { return true }
	if p := s.Revision().Spec.Placement; p != nil {
		fits = sched.Placeable(p)
	}
	everywhere := s.Spec.Mode.Global != nil || s.Spec.Mode.GlobalJob != nil
	all, open := v.Nodes(), uint32(0) // every node may open the ports from open on
	for _, n := range all {
		open = max(open, uint32(n.MinPort))
	}
	ports = slices.DeleteFunc(slices.Clone(ports), func(p swarm.PortConfig) bool { return p.PublishedPort >= open })
	for _, p := range slices.SortedFunc(slices.Values(ports), func(x, y swarm.PortConfig) int {
		return cmp.Compare(x.PublishedPort, y.PublishedPort)
	}) {
		var unable []string
		able := false
		at := state.PublishedAt(s.Spec.Labels, p)
		for _, n := range all {
			switch {
			case p.PublishedPort == 0 || !n.Answers() || !opensAt(n, at):
			case !state.Ingress(p) && !fits(n): // only the nodes of its tasks open a host-mode port
			case p.PublishedPort < uint32(n.MinPort):
				unable = append(unable, n.Name())
			default:
				able = true
			}
		}
		schedulerChoosesAble := able && !state.Ingress(p) && !everywhere
		if len(unable) == 0 || schedulerChoosesAble {
			continue
		}
		slices.Sort(unable)
		nodes := "node "
		if len(unable) > 1 {
			nodes = "nodes "
		}
		return apierr.Invalid("port %[1]d needs privileges on %[2]s: publish %[3]d, or lower "+
			"net.ipv4.ip_unprivileged_port_start there: %[4]s", p.PublishedPort, nodes+strings.Join(unable, ", "),
			unprivileged(p.PublishedPort), state.AllowPorts(p.PublishedPort))
	}
	return nil
}

// opensAt reports whether a node is known to have one of the addresses of a port; none means all.
func opensAt(n *state.Node, at []netip.Addr) bool {
	return len(at) == 0 ||
		slices.ContainsFunc(at, func(a netip.Addr) bool { return a.IsLoopback() || a.String() == n.Status.Addr })
}

// unprivileged suggests a port: 80 → 8080, 443 → 8443.
func unprivileged(port uint32) uint32 { return 8000 + port%1000 }

// checkPortConflicts rejects ports of other services. A port that is published on all nodes belongs to one service; two
// services may publish the same port in host mode, on different nodes.
func checkPortConflicts(v state.View, serviceID string, ports []swarm.PortConfig) error {
	return cmp.Or(checkPortHolders(v, serviceID, ports), checkNotWebPorts(v, serviceID, ports))
}

// checkPortHolders is checkPortConflicts without the ports of sites.
func checkPortHolders(v state.View, serviceID string, ports []swarm.PortConfig) error {
	want := map[portKey]bool{} // value: ingress
	for _, p := range ports {
		if p.PublishedPort != 0 {
			want[keyOf(p)] = state.Ingress(p)
		}
	}
	if len(want) == 0 {
		return nil
	}
	if a := v.Access(); a != nil {
		if _, asked := want[portKey{uint32(a.Port), swarm.PortConfigProtocolTCP}]; asked {
			return apierr.Invalid("port '%d' is already in use by the managers, for users who have access", a.Port)
		}
	}
	for _, other := range v.Services() {
		if other.ID == serviceID || !visibleService(other) {
			continue
		}
		ports := other.Endpoint.Ports
		if other.Spec.EndpointSpec != nil {
			ports = append(ports[:len(ports):len(ports)], other.Spec.EndpointSpec.Ports...)
			ports = append(ports, assignedPorts(v, other)...)
		}
		if err := portConflict(want, ports, other); err != nil {
			return err
		}
	}
	return containerConflict(v, want)
}

// containerConflict rejects ports on all nodes that an attached container already publishes: its clients would reach
// the service instead.
func containerConflict(v state.View, want map[portKey]bool) error {
	for _, t := range v.Tasks() {
		if !t.Single() || !HoldsNetworks(t) {
			continue
		}
		r := v.Revision(t.ServiceID, t.SpecVersion)
		if r == nil || r.Endpoint == nil {
			continue
		}
		for _, p := range r.Endpoint.Ports {
			if want[keyOf(p)] {
				node := t.NodeID
				if n := v.Node(node); n != nil {
					node = n.Name()
				}
				return apierr.Invalid("port '%d' is already in use by container '%s' on node %s",
					p.PublishedPort, t.Name(), node)
			}
		}
	}
	return nil
}

// assignedPorts returns the host-mode ports that the scheduler has assigned to a service's tasks.
func assignedPorts(v state.View, s *state.Service) []swarm.PortConfig {
	chosen := func(p swarm.PortConfig) bool { return !state.Ingress(p) && p.PublishedPort == 0 }
	if !slices.ContainsFunc(s.Spec.EndpointSpec.Ports, chosen) {
		return nil
	}
	var out []swarm.PortConfig
	for _, t := range v.TasksByService(s.ID) {
		if !state.Terminal(t.Status.State) {
			out = append(out, t.Published(s.Spec.EndpointSpec).Ports...)
		}
	}
	return out
}

// checkPublishAt checks the labels that set the addresses of published ports (state.LabelPublish). It accepts a label
// that the service already had, which may be left over from a port that is no longer published: clients that remove the
// port do not know the label.
func checkPublishAt(s, old *state.Service) error {
	var published map[string]bool
	for _, k := range slices.Sorted(maps.Keys(s.Spec.Labels)) {
		name, ours := strings.CutPrefix(k, state.LabelPublish)
		unchanged := old != nil && old.Spec.Labels[k] == s.Spec.Labels[k]
		if !ours || unchanged {
			continue
		}
		if published == nil {
			published = publishedNames(s.Spec.EndpointSpec)
		}
		if !published[name] {
			return apierr.Invalid("label %s: the service does not publish port %s: name one that it does, such as "+
				"%s8080/tcp", k, name, state.LabelPublish)
		}
	}
	return nil
}

// publishedNames returns the names of the ports that have a published number. e may be nil.
func publishedNames(e *swarm.EndpointSpec) map[string]bool {
	names := map[string]bool{}
	for _, p := range cmp.Or(e, &swarm.EndpointSpec{}).Ports {
		names[state.PortName(p)] = p.PublishedPort != 0
	}
	return names
}

type portKey struct {
	port  uint32
	proto swarm.PortConfigProtocol
}

func keyOf(p swarm.PortConfig) portKey { return portKey{p.PublishedPort, state.Protocol(p)} }

func portConflict(want map[portKey]bool, ports []swarm.PortConfig, holder *state.Service) error {
	for _, p := range ports {
		wantIngress, asked := want[keyOf(p)]
		switch {
		case !asked || p.PublishedPort == 0:
		case state.Ingress(p):
			return apierr.Invalid("port '%d' is already in use by service '%w' (%s) as an ingress port",
				p.PublishedPort, takenBy(holder), holder.ID)
		case wantIngress:
			return apierr.Invalid("port '%d' is already in use by service '%w' (%s) as a host-published port",
				p.PublishedPort, takenBy(holder), holder.ID)
		}
	}
	return nil
}
