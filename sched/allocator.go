package sched

import (
	"crypto/sha256"
	"net/netip"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// allocator allocates subnets, mesh addresses, virtual IPs, published ports and tasks' addresses. It finds out what is
// in use from the board, and so from the store. It keeps no state of its own, so nothing is allocated twice after a
// change of leader.
type allocator struct {
	b *board
}

// networks allocates subnets for networks that have none.
func (a *allocator) networks() {
	b := a.b
	if b.cluster == nil || !b.freed {
		return
	}
	for _, id := range sorted(b.withoutSubnet) {
		i := b.networks[id]
		ipam, err := a.ipam(i.network)
		if err != nil {
			i.problem = reason.Sprintf("network %s: %v", i.network.Spec.Name, err)
			continue
		}
		i.problem = reason.Message{}
		n := *i.network
		n.IPAM = ipam
		b.together()
		b.put(&n)
	}
}

// ipam returns the network's spec with all subnets and gateways set.
func (a *allocator) ipam(n *state.Network) (*swarm.IPAMOptions, error) {
	out := &swarm.IPAMOptions{Driver: swarm.Driver{Name: "default"}}
	var asked []swarm.IPAMConfig
	if o := n.Spec.IPAMOptions; o != nil {
		if o.Driver.Name != "" {
			out.Driver = o.Driver
		}
		asked = slices.Clone(o.Configs)
	}
	for _, f := range a.families(n) {
		ofFamily := func(c swarm.IPAMConfig) bool { return c.Subnet != "" && addrOf(c.Subnet).Is4() == f.four }
		if slices.ContainsFunc(asked, ofFamily) {
			continue
		}
		p, ok := f.largestFree(a.taken(n.ID, alsoAvoided))
		if !ok { // a host that routes everything, or reports so, must not prevent networks
			p, ok = f.largestFree(a.taken(n.ID, onlyAllocated))
		}
		if !ok {
			return nil, reason.Errorf("no free subnet of size /%d is left in the address pools %v: remove "+
				"networks, or create it with --subnet", f.size, f.pools)
		}
		asked = append(asked, swarm.IPAMConfig{Subnet: p.String()})
	}
	for _, c := range asked {
		if c.Subnet == "" {
			continue
		}
		p, err := netip.ParsePrefix(c.Subnet)
		if err != nil {
			return nil, reason.Errorf("%w: %q", ErrSubnet, c.Subnet)
		}
		p = p.Masked()
		if err := checkShape(p); err != nil {
			return nil, err
		}
		if err := a.overlapError(n.ID, p); err != nil {
			return nil, err
		}
		c.Subnet = p.String()
		if g := addrOf(c.Gateway); g.IsValid() && p.Contains(g) {
			c.Gateway = g.String()
		} else {
			c.Gateway = p.Addr().Next().String()
		}
		out.Configs = append(out.Configs, c)
	}
	return out, nil
}

// overlapError returns the error for a subnet that overlaps that of another network.
func (a *allocator) overlapError(network string, p netip.Prefix) error {
	for _, id := range sorted(a.b.networks) {
		i := a.b.networks[id]
		if id == network || !i.network.PendingDelete || i.network.IPAM == nil {
			continue
		}
		for _, t := range Subnets(i.network) {
			if t.Overlaps(p) {
				return reason.Errorf("%s is still used by tasks of the removed network %s: wait until they "+
					"have stopped", p, i.network.Spec.Name)
			}
		}
	}
	for _, t := range a.taken(network, onlyAllocated) {
		if t.Overlaps(p) {
			return reason.Errorf("%w: %s overlaps %s: remove this network and create it with another subnet",
				ErrSubnet, p, t)
		}
	}
	return nil
}

// family describes where subnets of an address family come from.
type family struct {
	four  bool
	pools []netip.Prefix
	// size is the default length of a subnet's prefix, and wanted the network's own, which is not longer.
	size, wanted int
}

// largestFree returns a free subnet of the wanted size, or else the largest one that has at least the default size.
func (f family) largestFree(taken []netip.Prefix) (netip.Prefix, bool) {
	for bits := f.wanted; bits <= f.size; bits++ {
		if p, ok := freeSubnet(f.pools, bits, taken); ok {
			return p, true
		}
	}
	return netip.Prefix{}, false
}

// families returns the address families that a network needs subnets of: IPv4 always.
func (a *allocator) families(n *state.Network) []family {
	c := a.b.cluster
	out := []family{{four: true, pools: c.DefaultAddrPool, size: c.SubnetSize, wanted: wantedSize(n, c.SubnetSize)}}
	if n.Spec.IPv6Enabled {
		out = append(out, family{pools: []netip.Prefix{uniqueLocal(c.ID)}, size: 64, wanted: 64})
	}
	return out
}

// uniqueLocal returns a swarm's part of the private IPv6 addresses (RFC 4193). It is derived from the swarm's ID, so
// that two swarms almost never have the same.
func uniqueLocal(swarmID string) netip.Prefix {
	sum := sha256.Sum256([]byte(swarmID))
	addr := [16]byte{0xfd}
	copy(addr[1:6], sum[:])
	return netip.PrefixFrom(netip.AddrFrom16(addr), 48)
}

// takenScope is which prefixes count as taken.
type takenScope int

const (
	onlyAllocated takenScope = iota // the subnets of other networks, and that of the mesh
	alsoAvoided                     // also those that users have requested, and those that the hosts route
)

// taken returns the prefixes that a network must not overlap.
func (a *allocator) taken(network string, scope takenScope) []netip.Prefix {
	var out []netip.Prefix
	if m := a.b.cluster.MeshSubnet; m.IsValid() {
		out = append(out, m)
	}
	for id, i := range a.b.networks {
		if id == network {
			continue
		}
		if i.network.IPAM != nil || scope == alsoAvoided {
			out = append(out, Subnets(i.network)...)
		}
	}
	if scope == onlyAllocated {
		return out
	}
	for _, i := range a.b.nodes {
		if i.node == nil {
			continue
		}
		for _, p := range i.node.HostPrefixes {
			if p.IsValid() && p.Bits() > 0 { // not the default route
				out = append(out, p)
			}
		}
	}
	return out
}

// nodes allocates mesh addresses.
func (a *allocator) nodes() {
	b := a.b
	if b.mesh == nil {
		return
	}
	for _, id := range sorted(b.withoutMeshAddr) {
		addr, ok := b.mesh.next(b.now)
		if !ok {
			return
		}
		n := *b.nodes[id].node
		n.Mesh.Addr = addr
		b.together()
		b.put(&n)
		b.mesh.cursor = addr
	}
}

// tasks allocates addresses for new tasks: for those not tried yet, or for all if something became free.
func (a *allocator) tasks() {
	b := a.b
	todo := b.newUnallocated
	if b.freed {
		todo = b.unallocated
	}
	ids := sorted(todo)
	slices.SortFunc(ids, func(x, y string) int { return byAge(b.tasks[x].Task, b.tasks[y].Task) })
	if b.freed && b.lacksAddress {
		b.capacity = true
		b.lacksAddress = false
	}
	clear(b.newUnallocated)
	b.freed = false
	for _, id := range ids {
		t := b.tasks[id]
		b.together()
		list, err := a.attach(t)
		if err != nil {
			if t.Status.Err != err.Error() {
				b.setStatus(t.Task, swarm.TaskStateNew, t.StatusMessage(), reason.FromError(err))
			}
			continue
		}
		c := *t.Task
		c.Networks = list
		c.Status = swarm.TaskStatus{Timestamp: b.now, State: swarm.TaskStatePending, Message: "pending task scheduling"}
		c.Reasons = ""
		b.put(&c)
		for _, l := range list {
			b.advance(l)
		}
	}
	clear(b.newUnallocated)
}

// advance moves the cursors past the allocated addresses.
func (b *board) advance(l state.Attachment) {
	for _, p := range b.networks[l.NetworkID].pools {
		for _, a := range l.Addresses {
			if p.holds(a.Addr()) {
				p.cursor = a.Addr()
			}
		}
	}
}

// attach returns a task's attachments.
func (a *allocator) attach(t *taskInfo) ([]state.Attachment, error) {
	s := a.b.service(t.ServiceID)
	deleted := s.service == nil && !t.Single()
	if deleted || t.rev == nil {
		return nil, reason.Errorf("service %s is gone", t.ServiceName)
	}
	if !s.blocked.Empty() {
		return nil, s.blocked.Err()
	}
	if state.OwnNetworkOf(&t.rev.Spec) != "" {
		return nil, nil // the node's engine assigns its addresses, if any
	}
	configs := state.Attachments(t.rev.Spec)
	in, err := a.needsIngress(configs, t.rev.Endpoint)
	if err != nil {
		return nil, err
	}
	if in != nil {
		configs = append(configs, swarm.NetworkAttachmentConfig{Target: in.network.ID})
	}
	var out []state.Attachment
	for _, c := range configs {
		n, err := a.network(c.Target)
		if err != nil {
			return nil, err
		}
		l := state.Attachment{NetworkID: c.Target, Aliases: slices.Clone(c.Aliases)}
		requested := func(p *pool) netip.Addr { return t.requestedAddr(c.Target, p) }
		if l.Addresses, err = a.b.nextAddrs(n, requested); err != nil {
			return nil, err
		}
		out = append(out, l)
	}
	return out, nil
}

// requestedAddr returns the address in a subnet that a user has requested for a task, or an invalid one.
func (i *taskInfo) requestedAddr(network string, p *pool) netip.Addr {
	for _, l := range i.Networks {
		for _, a := range l.Addresses {
			if l.NetworkID == network && p.used[a.Addr()] == i.ID {
				return a.Addr()
			}
		}
	}
	return netip.Addr{}
}

// network returns a network that can allocate addresses.
func (a *allocator) network(id string) (*networkInfo, error) {
	n := a.b.networks[id]
	switch {
	case n == nil || n.network.PendingDelete:
		return nil, reason.Errorf("network %s does not exist: create it, or update the service", id)
	case !n.problem.Empty():
		return nil, n.problem.Err()
	case len(n.pools) == 0:
		return nil, reason.Errorf("network %s has no subnet yet", n.network.Spec.Name)
	}
	return n, nil
}

// needsIngress returns the ingress network if tasks are attached to it, too: when a port is published on all nodes,
// and when none of their own networks leads outside though they need it (no network at all, or host-mode ports).
func (a *allocator) needsIngress(configs []swarm.NetworkAttachmentConfig, e *swarm.EndpointSpec) (*networkInfo, error) {
	published, host := publishes(e)
	internal := true
	for _, c := range configs {
		if n := a.b.networks[c.Target]; n != nil && !n.network.Spec.Internal {
			internal = false
		}
	}
	needsWayOut := len(configs) == 0 || (internal && host)
	if !published && !needsWayOut {
		return nil, nil
	}
	in := a.b.ingress
	switch {
	case in == nil && published:
		return nil, reason.Errorf("there is no ingress network for the published ports: create one with --ingress")
	case in == nil:
		return nil, reason.Errorf("there is no ingress network to give the task a way outside: create one with " +
			"--ingress, or attach the service to a network")
	case slices.ContainsFunc(configs, func(c swarm.NetworkAttachmentConfig) bool { return c.Target == in.network.ID }):
		return nil, nil
	}
	return in, nil
}

// publishes reports which kinds of published ports there are.
func publishes(e *swarm.EndpointSpec) (ingress, host bool) {
	if e == nil {
		return false, false
	}
	for _, p := range e.Ports {
		if state.Ingress(p) {
			ingress = true
		} else {
			host = true
		}
	}
	return ingress, host
}
