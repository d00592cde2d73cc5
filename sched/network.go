package sched

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// networkInfo is a network with its used addresses.
type networkInfo struct {
	network *state.Network
	pools   []*pool        // one per subnet; empty while the network has none
	users   int            // attachments of tasks that have not ended
	problem reason.Message // why it has no subnet
}

func (b *board) setNetwork(id string, n *state.Network) {
	old := b.networks[id]
	delete(b.withoutSubnet, id)
	delete(b.removedNetworks, id)
	b.freed = true
	wasIngress := old != nil && old.network.Spec.Ingress
	isIngress := n != nil && n.Spec.Ingress
	if wasIngress || isIngress {
		defer b.findIngress()
	}
	if n == nil {
		delete(b.networks, id)
		return
	}
	i := old
	if i == nil {
		i = &networkInfo{}
		b.networks[id] = i
	}
	before := i.network
	i.network = n
	if before == nil || !equal(before.IPAM, n.IPAM) {
		i.makePools()
	}
	if before != nil && n.Spec.Ingress && slices.ContainsFunc(i.pools, i.leaves) {
		for service := range b.services {
			b.touch(service) // its virtual IP moves
		}
	}
	switch {
	case n.PendingDelete:
		b.removedNetworks[id] = struct{}{}
	case n.IPAM == nil:
		b.withoutSubnet[id] = struct{}{}
	}
}

// leaves reports whether the network is moving away from a pool's subnet.
func (i *networkInfo) leaves(p *pool) bool { return i.network.Leaves(p.subnet) }

// makePools makes a pool for each subnet. A subnet that stays keeps its pool, with the addresses in use.
func (i *networkInfo) makePools() {
	old := i.pools
	i.pools = nil
	if i.network.IPAM == nil {
		return
	}
	for _, c := range i.network.IPAM.Configs {
		subnet, err := netip.ParsePrefix(c.Subnet)
		if err != nil {
			continue
		}
		if j := slices.IndexFunc(old, func(p *pool) bool { return p.subnet == subnet }); j >= 0 {
			i.pools = append(i.pools, old[j])
			continue
		}
		within, _ := netip.ParsePrefix(c.Range)
		p := newPool(subnet, within)
		p.occupy(addrOf(c.Gateway), "gateway", time.Time{})
		for _, a := range i.network.Reserved {
			p.occupy(a, "reserved", time.Time{})
		}
		i.pools = append(i.pools, p)
	}
}

// nextAddrs returns an address of each family that the network has, with the length of its subnet's prefix. had returns
// an address that the owner already has, and keeps. If a family has several subnets, the first with a free address is
// used.
func (b *board) nextAddrs(i *networkInfo, had func(*pool) netip.Addr) ([]netip.Prefix, error) {
	free := func(p *pool) netip.Addr {
		a, _ := p.next(b.now)
		return a
	}
	var out []netip.Prefix
	for _, four := range []bool{true, false} {
		pools := i.family(four)
		addr := firstOf(pools, had)
		if !addr.IsValid() {
			addr = firstOf(pools, free)
		}
		if addr.IsValid() {
			out = append(out, addr)
		} else if len(pools) > 0 {
			return nil, b.exhausted(i, pools)
		}
	}
	return out, nil
}

// firstOf returns the first address that ask finds in one of the pools, with the length of its subnet's prefix.
func firstOf(pools []*pool, ask func(*pool) netip.Addr) netip.Prefix {
	for _, p := range pools {
		if a := ask(p); a.IsValid() {
			return netip.PrefixFrom(a, p.subnet.Bits())
		}
	}
	return netip.Prefix{}
}

// family returns the pools from which addresses of a family are allocated.
func (i *networkInfo) family(four bool) []*pool {
	var out []*pool
	for _, p := range i.pools {
		if p.subnet.Addr().Is4() == four && !i.leaves(p) {
			out = append(out, p)
		}
	}
	return out
}

// exhausted returns the error for a network without free addresses. If some are in their cooldown, waiting tasks are
// tried again at its end.
func (b *board) exhausted(i *networkInfo, pools []*pool) error {
	used, cooling := 0, 0
	for _, p := range pools {
		used += len(p.used)
		cooling += len(p.cooling)
		at := p.endCooldowns(b.now)
		if !at.IsZero() && (b.cooldownEnd.IsZero() || at.Before(b.cooldownEnd)) {
			b.cooldownEnd = at
		}
	}
	if cooling > 0 {
		return reason.Errorf("network %s has no free address: %d in use, %d used until a moment ago and free again "+
			"after %s: wait, or use a network with a larger subnet",
			i.name(), used, cooling, cooldownTime)
	}
	return reason.Errorf("network %s has no free address: all %d are in use: remove tasks, or use a network with a "+
		"larger subnet", i.name(), used)
}

// endCooldowns marks waiting tasks to be tried again when the cooldown of an address is over.
func (b *board) endCooldowns() {
	if !b.cooldownEnd.IsZero() && !b.cooldownEnd.After(b.now) {
		b.cooldownEnd = time.Time{}
		b.freed = true
	}
}

// occupy records the owner of an address, and note that it was in use. cool keeps an address free until a time. release
// frees it, and reports whether it had that owner.
func (i *networkInfo) occupy(a netip.Addr, owner string, since time.Time) {
	for _, p := range i.pools {
		p.occupy(a, owner, since)
	}
}

func (i *networkInfo) note(a netip.Addr, since time.Time) {
	for _, p := range i.pools {
		p.note(a, since)
	}
}

func (i *networkInfo) cool(a netip.Addr, end time.Time) {
	for _, p := range i.pools {
		p.cool(a, end)
	}
}

func (i *networkInfo) release(a netip.Addr, owner string) bool {
	for _, p := range i.pools {
		if p.release(a, owner) {
			return true
		}
	}
	return false
}

// name returns the network's name for errors.
func (i *networkInfo) name() string {
	if len(i.pools) == 0 {
		return i.network.Spec.Name
	}
	subnets := make([]string, len(i.pools))
	for j, p := range i.pools {
		subnets[j] = p.subnet.String()
	}
	return i.network.Spec.Name + " (" + strings.Join(subnets, ", ") + ")"
}

// findIngress sets b.ingress. Of several ingress networks, that with the lowest ID counts.
func (b *board) findIngress() {
	b.ingress = nil
	for _, n := range b.networks {
		if !n.network.Spec.Ingress || n.network.PendingDelete {
			continue
		}
		if b.ingress == nil || n.network.ID < b.ingress.network.ID {
			b.ingress = n
		}
	}
}
