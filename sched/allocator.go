package sched

import (
	"net/netip"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// allocator allocates subnets, mesh addresses, virtual IPs, published ports and tasks' addresses. It finds out what is
// in use from the board, and so from the store, so nothing is allocated twice after a change of leader. It only
// remembers what to try again.
type allocator struct {
	b     *board
	draft *draft

	blocked      map[*serviceInfo]reason.Message // why the endpoint of a service has no allocation
	awaited      map[*serviceInfo][]netip.Addr   // the fixed addresses that services wait for
	cooldownEnd  time.Time                       // when the next awaited address becomes free; zero if none
	lacksAddress bool                            // a task has found a node, but no free address
}

// networks allocates subnets for networks that have none.
func (a *allocator) networks() {
	b := a.b
	if b.cluster == nil || !b.toAllocate.retryAll {
		return
	}
	for _, id := range sorted(b.toAllocate.networks) {
		i := b.networks[id]
		if b.isSetAside(i.network) {
			i.problem = reason.Sprintf("network %s is too large to be stored with a subnet: create it with fewer "+
				"labels and options", i.network.Spec.Name)
			continue
		}
		ipam, err := a.ipam(i.network)
		if err != nil {
			i.problem = reason.Sprintf("network %s: %v", i.network.Spec.Name, err)
			continue
		}
		i.problem = reason.Message{}
		n := *i.network
		n.IPAM = ipam
		a.draft.together()
		a.draft.put(&n)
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
			return nil, reason.Errorf("%w: %q", errSubnet, c.Subnet)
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
				errSubnet, p, t)
		}
	}
	return nil
}

// family describes where the subnets of an address family come from. four is set for IPv4.
type family struct {
	four  bool
	pools []netip.Prefix
	// size is the default length of a subnet's prefix, and wanted the length that the network asks for, which may be
	// shorter.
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
		out = append(out, family{pools: []netip.Prefix{c.UniqueLocal()}, size: 64, wanted: 64})
	}
	return out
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
	for _, id := range sorted(b.toAllocate.nodes) {
		if b.isSetAside(b.nodes[id].node) {
			continue
		}
		addr, ok := b.mesh.next(b.now)
		if !ok {
			return
		}
		n := *b.nodes[id].node
		n.Mesh.Addr = addr
		a.draft.together()
		a.draft.put(&n)
		b.mesh.cursor = addr
	}
}
