package sched

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// networkInfo is a network with its used addresses.
type networkInfo struct {
	network *state.Network
	pools   []*pool        // one per subnet; empty while the network has none
	users   int            // attachments of tasks that have not ended
	problem reason.Message // why it has no subnet
	// beyond has the owners of the addresses outside the pools' ranges, which only a request can give them.
	beyond map[netip.Addr]string
}

// ownerOf returns the ID of the service or task that has an address, or "".
func (i *networkInfo) ownerOf(a netip.Addr) string {
	for _, p := range i.pools {
		if p.holds(a) {
			return p.used[a]
		}
	}
	return i.beyond[a]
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

// occupy records the owner of an address. Like note, cool and release, it calls the pool method of the same name for
// the network's subnets.
func (i *networkInfo) occupy(a netip.Addr, owner string, since time.Time) {
	for _, p := range i.pools {
		p.occupy(a, owner, since)
	}

	if a.IsValid() && i.ownerOf(a) == "" {
		i.beyond[a] = owner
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
	if i.beyond[a] == owner {
		delete(i.beyond, a)
		return true
	}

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
