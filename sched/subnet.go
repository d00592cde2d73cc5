package sched

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"github.com/meshswarm/meshswarm/state"
)

// errSubnet is the error for an invalid subnet that a user has requested.
var errSubnet = errors.New("subnet not usable")

// Overlap returns the subnet that keeps a new network from having this one, if there is any, and its network; nil for
// the mesh. A removed network does not count: the allocator waits until its last task has ended.
func Overlap(v state.View, subnet netip.Prefix) (taken netip.Prefix, owner *state.Network) {
	for _, n := range v.Networks() {
		has := Subnets(n)
		if i := slices.IndexFunc(has, subnet.Overlaps); i >= 0 && !n.PendingDelete {
			return has[i], n
		}
	}
	if c := v.Cluster(); c != nil && c.MeshSubnet.Overlaps(subnet) {
		taken = c.MeshSubnet
	}
	return taken, nil
}

func checkShape(p netip.Prefix) error {
	switch a := p.Addr(); {
	case !p.IsValid():
		return fmt.Errorf("%w: not a subnet", errSubnet)
	case p != p.Masked():
		return fmt.Errorf("%w: %s has host bits set: write %s", errSubnet, p, p.Masked())
	case a.Is4In6():
		return fmt.Errorf("%w: %s is an IPv4 subnet in IPv6 form: write it as IPv4", errSubnet, p)
	case a.BitLen()-p.Bits() < 2:
		return fmt.Errorf("%w: %s has no room for a gateway, a virtual IP and a task: use a larger one", errSubnet, p)
	case p.Bits() < 8:
		return fmt.Errorf("%w: %s is too large: use /8 or smaller", errSubnet, p)
	case a.IsLoopback(), a.IsMulticast(), a.IsLinkLocalUnicast(), a.IsUnspecified(), a.Is4() && a.As4()[0] >= 240:
		return fmt.Errorf("%w: %s is not for hosts: use a private range such as 10.0.0.0/8", errSubnet, p)
	}
	return nil
}

// Subnets returns a network's subnets: the allocated ones, or before the allocation those in its spec.
func Subnets(n *state.Network) []netip.Prefix {
	ipam := n.IPAM
	if ipam == nil {
		ipam = n.Spec.IPAMOptions
	}
	if ipam == nil {
		return nil
	}
	var out []netip.Prefix
	for _, c := range ipam.Configs {
		if p, err := netip.ParsePrefix(c.Subnet); err == nil {
			out = append(out, p.Masked())
		}
	}
	return out
}

// largestWanted is the shortest prefix that state.LabelAddresses can ask for, so that one network cannot drain a pool.
const largestWanted = 16

// wantedSize returns the length of an IPv4 prefix with room for a network's state.LabelAddresses, at most byDefault.
func wantedSize(n *state.Network, byDefault int) int {
	const reserved = 3 // the subnet's own address, its gateway and its broadcast address
	addresses, _ := strconv.Atoi(n.Spec.Labels[state.LabelAddresses])
	bits := byDefault
	for bits > largestWanted && 1<<(32-bits)-reserved < addresses {
		bits--
	}
	return bits
}

// freeSubnet returns the first subnet of a size in the pools that overlaps none of the taken ones.
func freeSubnet(pools []netip.Prefix, bits int, taken []netip.Prefix) (netip.Prefix, bool) {
	taken = slices.Clone(taken)
	slices.SortFunc(taken, func(a, b netip.Prefix) int { return a.Masked().Addr().Compare(b.Masked().Addr()) })
	for _, pool := range pools {
		pool = pool.Masked()
		size := max(bits, pool.Bits())
		if size > pool.Addr().BitLen() {
			continue
		}
		at := netip.PrefixFrom(pool.Addr(), size)
		for _, t := range taken {
			for at.IsValid() && at.Overlaps(t) {
				at = after(at, t)
			}
		}
		// The list is sorted by start, so a single walk is enough, except for large subnets that start early and reach
		// beyond smaller ones.
		for i := 0; at.IsValid() && pool.Contains(at.Addr()) && i < len(taken); i++ {
			if at.Overlaps(taken[i]) {
				at, i = after(at, taken[i]), -1
			}
		}
		if at.IsValid() && pool.Contains(at.Addr()) {
			return at, true
		}
	}
	return netip.Prefix{}, false
}

// after returns the first prefix of p's size after both p and t, or an invalid one at the end of the address space.
func after(p, t netip.Prefix) netip.Prefix {
	wide := p
	if t.Bits() < p.Bits() {
		wide = t
	}
	next := lastAddr(wide).Next()
	if !next.IsValid() {
		return netip.Prefix{}
	}
	return netip.PrefixFrom(next, p.Bits())
}
