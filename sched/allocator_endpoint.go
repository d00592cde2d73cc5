package sched

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
	"github.com/meshswarm/meshswarm/state/reason"
)

// The range of numbers for ports that are published without one (the same as Swarm's). A service keeps its number only
// within the range, so narrowing the range would change ports that are in use.
const (
	firstDynamic = 30000
	lastDynamic  = 32767
)

// service adapts a service's endpoint to its spec: it keeps what is still needed, allocates what is missing, and
// releases the rest.
func (a *allocator) service(s *serviceInfo) {
	defer a.awaitFixed(s)

	next, err := a.withEndpoint(s)
	if err != nil {
		if why := reason.FromError(err); why != a.blocked[s] {
			a.blocked[s] = why
			a.retry(s)
		}
		return
	}
	if _, wasBlocked := a.blocked[s]; wasBlocked {
		delete(a.blocked, s)
		a.retry(s)
	}
	if next == nil {
		return
	}
	had, fixed := s.service.Endpoint.VirtualIPs, state.FixedAddresses(&s.service.Spec)
	a.draft.together()
	a.draft.put(next)
	for _, v := range next.Endpoint.VirtualIPs {
		for _, p := range a.b.networks[v.NetworkID].pools {
			addr := addrOf(v.Addr)
			if p.holds(addr) && !slices.Contains(had, v) && !slices.Contains(fixed, addr) {
				p.cursor = addr
			}
		}
	}
}

// withEndpoint returns a copy of the service with the endpoint that it needs, or nil if it has that one.
func (a *allocator) withEndpoint(s *serviceInfo) (*state.Service, error) {
	ports, err := a.ports(s)
	if err != nil {
		return nil, err
	}
	vips, err := a.vips(s)
	if err != nil {
		return nil, err
	}
	e := swarm.Endpoint{Spec: swarm.EndpointSpec{Mode: swarm.ResolutionModeVIP}, Ports: ports, VirtualIPs: vips}
	if spec := s.service.Spec.EndpointSpec; spec != nil {
		e.Spec.Ports = spec.Ports
		if spec.Mode != "" {
			e.Spec.Mode = spec.Mode
		}
	}
	if sameEndpoint(s.service.Endpoint, e) {
		return nil, nil
	}
	c := *s.service
	c.Endpoint = e
	return &c, a.checkSize(&c)
}

// checkSize returns an error if a service would not fit into the log with an endpoint, which has each port twice more.
func (a *allocator) checkSize(withEndpoint *state.Service) error {
	op := state.Op{Action: state.Update, Object: withEndpoint, Expected: withEndpoint.Modified}
	_, err := state.Batch{Ops: []state.Op{op}, Time: a.b.now}.Encode(a.b.view.Level())
	if !errors.Is(err, state.ErrTooLarge) {
		return nil
	}
	ports := len(withEndpoint.Endpoint.Ports)
	if ports < portrange.Large {
		return reason.Errorf("the service is too large to be stored with its virtual IPs: shorten its labels or " +
			"environment")
	}
	return reason.Errorf("the service is too large to be stored with its %d published ports: update it to have them "+
		"stored as ranges, or publish fewer", ports)
}

func sameEndpoint(a, b swarm.Endpoint) bool {
	sameSpec := a.Spec.Mode == b.Spec.Mode && slices.Equal(a.Spec.Ports, b.Spec.Ports)
	return sameSpec && slices.Equal(a.Ports, b.Ports) && slices.Equal(a.VirtualIPs, b.VirtualIPs)
}

// wakeBlocked marks the services that lack an endpoint or a fixed address to be reconciled, if something may have
// become free.
func (a *allocator) wakeBlocked() {
	if !a.b.toAllocate.retryAll {
		return
	}
	for s := range a.awaited {
		if s.removed() {
			delete(a.awaited, s)
		} else {
			a.b.toReconcile.services[s.id] = struct{}{}
		}
	}
	for s := range a.blocked {
		if a.b.services[s.id] == s {
			a.b.toReconcile.services[s.id] = struct{}{}
		} else {
			delete(a.blocked, s) // the service was deleted
		}
	}
}

// retry marks the service's waiting tasks to be tried again.
func (a *allocator) retry(s *serviceInfo) {
	for _, p := range s.places {
		for _, t := range p.tasks {
			if _, waits := a.b.toAllocate.tasks[t.ID]; waits {
				a.b.toAllocate.newTasks[t.ID] = struct{}{}
			}
		}
	}
}

// vips returns the virtual IPs that the service needs.
func (a *allocator) vips(s *serviceInfo) ([]swarm.EndpointVirtualIP, error) {
	spec := s.service.Spec
	if spec.EndpointSpec != nil && spec.EndpointSpec.Mode == swarm.ResolutionModeDNSRR {
		return nil, nil
	}
	var ids []string
	if published, _ := publishes(spec.EndpointSpec); published {
		in := a.b.ingress
		if in == nil {
			return nil, reason.Errorf("there is no ingress network for the published ports: create one with --ingress")
		}
		ids = append(ids, in.network.ID)
	}
	for _, c := range state.Attachments(spec.TaskTemplate) {
		if !slices.Contains(ids, c.Target) {
			ids = append(ids, c.Target)
		}
	}
	var out []swarm.EndpointVirtualIP
	for _, id := range ids {
		n, err := a.network(id)
		if err != nil {
			return nil, err
		}
		addrs, err := a.nextAddrs(n, s, func(p *pool) netip.Addr { return a.vipIn(s, n, p) })
		if err != nil {
			return nil, err
		}
		for _, p := range addrs {
			out = append(out, swarm.EndpointVirtualIP{NetworkID: id, Addr: p.String()})
		}
	}
	return out, nil
}

// vipIn returns the virtual IP in a subnet that the service gets or keeps, or an invalid address. It gets its fixed
// address as soon as that is free, and keeps no address that another service waits for.
func (a *allocator) vipIn(s *serviceInfo, n *networkInfo, p *pool) netip.Addr {
	if addr := obtainable(s, n, p.subnet.Addr().Is4()); addr.IsValid() {
		if p.subnet.Contains(addr) {
			return addr
		}
		return netip.Addr{} // it is in another subnet of the network
	}

	for _, v := range s.service.Endpoint.VirtualIPs {
		addr := addrOf(v.Addr)
		if v.NetworkID == n.network.ID && p.used[addr] == s.id && !a.isAwaited(addr) {
			return addr
		}
	}
	return netip.Addr{}
}

// ports returns the published ports with their numbers. An allocated number stays the same as long as its port is
// published.
func (a *allocator) ports(s *serviceInfo) ([]swarm.PortConfig, error) {
	if s.service.Spec.EndpointSpec == nil {
		return nil, nil
	}
	want := slices.Clone(s.service.Spec.EndpointSpec.Ports)
	mine := map[portKey]bool{}
	for i := range want {
		p := &want[i]
		p.Protocol = state.Protocol(*p)
		if p.PublishMode == "" {
			p.PublishMode = swarm.PortConfigPublishModeIngress
		}
		if k, ok := ingressPort(*p); ok {
			if owner := a.b.ports[k]; owner != "" && owner != s.id {
				return nil, reason.Errorf("port '%d' is already in use by service '%s' as an ingress port: publish "+
					"another, or remove that service",
					p.PublishedPort, a.serviceName(owner))
			}
			mine[k] = true
		}
	}
	had := dynamicPorts(s.service.Endpoint.Ports)
	lowest := map[swarm.PortConfigProtocol]uint32{} // that may still be free
	for i := range want {
		p := &want[i]
		if p.PublishedPort != 0 || !state.Ingress(*p) {
			continue
		}
		kept := had[*p]
		for len(kept) > 0 && mine[portKey{p.Protocol, kept[0]}] {
			kept = kept[1:]
		}
		had[*p] = kept
		if len(kept) > 0 {
			p.PublishedPort = kept[0]
		} else {
			p.PublishedPort = a.dynamicPort(p.Protocol, lowest[p.Protocol], mine)
			lowest[p.Protocol] = p.PublishedPort
		}
		if p.PublishedPort == 0 {
			return nil, reason.Errorf("no %s port from %d to %d is free: choose the published port yourself",
				p.Protocol, firstDynamic, lastDynamic)
		}
		mine[portKey{p.Protocol, p.PublishedPort}] = true
	}
	return want, nil
}

// dynamicPorts returns the numbers of an endpoint that may have been allocated, by the ports of the spec that ask for
// them.
func dynamicPorts(ports []swarm.PortConfig) map[swarm.PortConfig][]uint32 {
	numbers := map[swarm.PortConfig][]uint32{}
	for _, p := range ports {
		if number := p.PublishedPort; number >= firstDynamic && number <= lastDynamic && state.Ingress(p) {
			p.PublishedPort, p.PublishMode = 0, swarm.PortConfigPublishModeIngress
			numbers[p] = append(numbers[p], number)
		}
	}
	return numbers
}

// dynamicPort returns the lowest free port that is not below from, or 0.
func (a *allocator) dynamicPort(proto swarm.PortConfigProtocol, from uint32, mine map[portKey]bool) uint32 {
	for port := max(from, firstDynamic); port <= lastDynamic; port++ {
		k := portKey{proto, port}
		if a.b.ports[k] == "" && !mine[k] && !a.hostPort(k) {
			return port
		}
	}
	return 0
}

func (a *allocator) serviceName(id string) string {
	if s := a.b.services[id]; s != nil && s.service != nil {
		return s.service.Spec.Name
	}
	return id
}
