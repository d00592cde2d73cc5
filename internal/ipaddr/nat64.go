package ipaddr

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"
)

const (
	// probeName resolves only to the IPv4 addresses probeAddrs, so any IPv6 address for it comes from DNS64 (RFC 7050).
	probeName = "ipv4only.arpa."
	// lookupTimeout is short, because connections may wait for the result.
	lookupTimeout = 3 * time.Second
	// reservedByte is zero in every address of NAT64, and the IPv4 address continues after it (RFC 6052 section 2.2).
	reservedByte = 8
)

var (
	probeAddrs    = []netip.Addr{netip.MustParseAddr("192.0.0.170"), netip.MustParseAddr("192.0.0.171")}
	prefixLengths = []int{96, 64, 56, 48, 40, 32}
)

// NAT64 has the prefixes under which a network offers the IPv4 internet. It is empty if the network has no NAT64.
type NAT64 []netip.Prefix

// FindNAT64 asks the machine's name servers for the prefixes. An error means that they have not answered.
func FindNAT64(ctx context.Context) (NAT64, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip6", probeName)
	if dnsErr, ok := errors.AsType[*net.DNSError](err); ok && dnsErr.IsNotFound {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look for NAT64: %w", err)
	}
	return prefixesOf(addrs), nil
}

// prefixesOf returns the prefixes of the IPv6 addresses of probeName.
func prefixesOf(addrs []netip.Addr) NAT64 {
	var found NAT64
	for _, a := range addrs {
		if !a.Is6() || a.Is4In6() {
			continue
		}
		for _, bits := range prefixLengths {
			prefix := netip.PrefixFrom(a, bits).Masked()
			if slices.Contains(probeAddrs, extract(prefix, a)) && !slices.Contains(found, prefix) {
				found = append(found, prefix)
			}
		}
	}
	return found
}

// ToIPv6 returns the address that leads to an IPv4 address. n must not be empty.
func (n NAT64) ToIPv6(v4 netip.Addr) netip.Addr { return embed(n[0], v4) }

// ToIPv4 returns the IPv4 address to which an address leads, and false if it is in none of the prefixes.
func (n NAT64) ToIPv4(a netip.Addr) (netip.Addr, bool) {
	for _, prefix := range n {
		if prefix.Contains(a) {
			return extract(prefix, a), true
		}
	}
	return netip.Addr{}, false
}

// positions returns the four bytes of an IPv6 address that hold the IPv4 address.
func positions(prefix netip.Prefix) (at [4]int) {
	next := prefix.Bits() / 8
	for i := range at {
		if next == reservedByte {
			next++
		}
		at[i] = next
		next++
	}
	return at
}

func embed(prefix netip.Prefix, v4 netip.Addr) netip.Addr {
	outer, inner := prefix.Addr().As16(), v4.As4()
	for i, at := range positions(prefix) {
		outer[at] = inner[i]
	}
	return netip.AddrFrom16(outer)
}

func extract(prefix netip.Prefix, a netip.Addr) netip.Addr {
	outer := a.As16()
	var inner [4]byte
	for i, at := range positions(prefix) {
		inner[i] = outer[at]
	}
	return netip.AddrFrom4(inner)
}
