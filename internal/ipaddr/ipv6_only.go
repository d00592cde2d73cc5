package ipaddr

import (
	"net"
	"net/netip"
)

// Overlay networks use IPv4 by default. On a machine that reaches the internet only over IPv6, a task also gets an IPv6
// address that serves only for outgoing connections (TaskAddr). The node makes those connections itself, so the address
// never leaves the machine. If its network has NAT64, the node uses that for the tasks' connections to IPv4 (nat64.go).

// MinIPv6MTU is the smallest MTU of a device with an IPv6 address (RFC 8200 section 5).
const MinIPv6MTU = 1280

// Addresses for documentation (RFC 5737, RFC 3849), to which only a default route leads.
var (
	anyIPv4 = netip.MustParseAddr("192.0.2.1")
	anyIPv6 = netip.MustParseAddr("2001:db8::1")
)

// taskPrefix is a unique local prefix (RFC 4193). Its last 32 bits are a task's IPv4 address.
var taskPrefix = netip.MustParsePrefix("fd6d:6573:6873::/96")

// IsIPv6Only reports whether this machine has a default route for IPv6, and none for IPv4.
func IsIPv6Only() bool { return !HasRoute(anyIPv4) && HasRoute(anyIPv6) }

// HasRoute reports whether this machine can send to an address. A route from a link-local address does not count: some
// clouds give one to machines without IPv4, only for their metadata service.
func HasRoute(to netip.Addr) bool {
	const discardPort = 9
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, discardPort))) // sends nothing
	if err != nil {
		return false
	}
	defer conn.Close()
	return !conn.LocalAddr().(*net.UDPAddr).IP.IsLinkLocalUnicast()
}

// TaskAddr returns the IPv6 address that belongs to the IPv4 address of a task or its gateway.
func TaskAddr(v4 netip.Addr) netip.Addr { return embed(taskPrefix, v4) }

// TaskPrefix is TaskAddr for an address with the length of its subnet.
func TaskPrefix(v4 netip.Prefix) netip.Prefix {
	return netip.PrefixFrom(TaskAddr(v4.Addr()), taskPrefix.Bits()+v4.Bits())
}

// Origin returns the IPv4 address from which TaskAddr has made an address. It returns other addresses unchanged.
func Origin(a netip.Addr) netip.Addr {
	if !taskPrefix.Contains(a) {
		return a
	}
	return extract(taskPrefix, a)
}
