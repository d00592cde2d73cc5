// Package hostnet looks at the network of the node's machine: its addresses, its routes, and the ports that it may
// open.
package hostnet

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/state"
)

// OwnAddr is the address that this machine uses to reach others: that of a default route, or the only one it has; IPv4
// before IPv6.
func OwnAddr() (netip.Addr, error) {
	list, err := net.InterfaceAddrs()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("list this machine's addresses: %w", err)
	}
	var own []netip.Addr
	for _, a := range list {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			own = append(own, p.Addr())
		}
	}
	return chooseAddr(sourceTo("udp4", "192.0.2.1:9"), sourceTo("udp6", "[2001:db8::1]:9"), own)
}

// sourceTo is the source address that the kernel would use to reach addr; invalid if there is no route. Connecting a
// datagram socket sends nothing.
func sourceTo(network, addr string) netip.Addr {
	d := net.Dialer{Control: func(network, _ string, c syscall.RawConn) error {
		if network != "udp6" {
			return nil
		}
		// Not one of those that change every day (RFC 5014).
		return c.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_ADDR_PREFERENCES, preferPublic)
		})
	}}
	c, err := d.Dial(network, addr)
	if err != nil {
		return netip.Addr{}
	}
	defer c.Close()
	ap, _ := netip.ParseAddrPort(c.LocalAddr().String())
	return ap.Addr().Unmap().WithZone("")
}

// preferPublic is IPV6_PREFER_SRC_PUBLIC (linux/in6.h).
const preferPublic = 2

// chooseAddr chooses the advertised address among the sources of both default routes and all addresses of the machine.
func chooseAddr(v4, v6 netip.Addr, own []netip.Addr) (netip.Addr, error) {
	for _, a := range []netip.Addr{v4, v6} {
		if a.IsValid() && !a.IsLoopback() && !a.IsLinkLocalUnicast() {
			return a, nil
		}
	}
	own = slices.DeleteFunc(slices.Clone(own),
		func(a netip.Addr) bool { return a.IsLoopback() || a.IsLinkLocalUnicast() })
	if only := slices.DeleteFunc(slices.Clone(own), netip.Addr.Is6); len(only) > 0 {
		own = only
	}
	switch len(own) {
	case 0:
		return netip.AddrFrom4([4]byte{127, 0, 0, 1}), nil // a machine on its own
	case 1:
		return own[0], nil
	}
	return netip.Addr{}, fmt.Errorf("%w (%s) and no default route: choose one with --advertise-addr",
		ErrAmbiguousAddr, joinAddrs(own))
}

// ErrAddrMissing: the machine does not have an address that the node has to use. It may get it in a moment.
var ErrAddrMissing = errors.New("this machine does not have that address")

// ErrAmbiguousAddr: without a default route, only the user can say by which address others reach this machine.
var ErrAmbiguousAddr = AddrMissingError("this machine has several addresses")

// AddrMissingError is ErrAddrMissing with a text of its own.
type AddrMissingError string

func (e AddrMissingError) Error() string { return string(e) }

// Is implements errors.Is.
func (e AddrMissingError) Is(target error) bool { return target == ErrAddrMissing }

// CheckAddr returns ErrAddrMissing if the machine does not have an address.
func CheckAddr(a netip.Addr) error {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(a, 0)))
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return AddrMissingError(fmt.Sprintf("this machine does not have the address %s", a))
	}
	if err != nil {
		return nil // the later use of the address reports it
	}
	return conn.Close()
}

// Parse reads an IP address, or the name of a network interface with one address of a family, IPv4 before IPv6.
func Parse(v string) (netip.Addr, error) {
	if ip, err := netip.ParseAddr(v); err == nil {
		return ip.Unmap(), nil
	}
	link, err := net.InterfaceByName(v)
	if err != nil {
		return netip.Addr{}, AddrMissingError(fmt.Sprintf("%q is neither an IP address nor a network interface", v))
	}
	list, err := link.Addrs()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("addresses of interface %s: %w", v, err)
	}
	var v4, v6 []netip.Addr
	for _, a := range list {
		p, err := netip.ParsePrefix(a.String())
		switch {
		case err != nil || p.Addr().IsLinkLocalUnicast():
		case p.Addr().Is4():
			v4 = append(v4, p.Addr())
		default:
			v6 = append(v6, p.Addr())
		}
	}
	own := v4
	if len(own) == 0 {
		own = v6
	}
	switch len(own) {
	case 0:
		return netip.Addr{}, AddrMissingError(fmt.Sprintf("interface %s has no usable IPv4 or IPv6 address", v))
	case 1:
		return own[0], nil
	}
	return netip.Addr{}, fmt.Errorf("interface %s has several addresses (%s): write the one that is meant", v,
		joinAddrs(own))
}

func joinAddrs(addrs []netip.Addr) string {
	var b strings.Builder
	for i, a := range addrs {
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(a.String())
	}
	return b.String()
}

// maxHostPrefixes is how many routes the leader accepts of a node. The widest are reported.
const maxHostPrefixes = 1024

// Prefixes are the networks that this machine routes itself. Overlays avoid them, so that a task never loses the
// route to a real neighbour. Default routes and loopback do not count. VPNs keep their routes in tables of their own.
func Prefixes() ([]netip.Prefix, error) {
	routes, err := netlink.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Type: unix.RTN_UNICAST},
		netlink.RT_FILTER_TABLE|netlink.RT_FILTER_TYPE)
	if err != nil {
		return nil, fmt.Errorf("list this machine's routes: %w", err)
	}
	var out []netip.Prefix
	for _, r := range routes {
		if r.Dst == nil {
			continue
		}
		addr, ok := netip.AddrFromSlice(r.Dst.IP)
		ones, _ := r.Dst.Mask.Size()
		p := netip.PrefixFrom(addr.Unmap(), ones)
		specialPurpose := addr.IsLoopback() || addr.IsMulticast() || addr.IsLinkLocalUnicast()
		if !ok || !state.IsNarrowRoute(p) || specialPurpose {
			continue
		}
		out = append(out, p.Masked())
	}
	slices.SortFunc(out, func(a, b netip.Prefix) int {
		return cmp.Or(a.Bits()-b.Bits(), a.Addr().Compare(b.Addr()))
	})
	out = slices.Compact(out)
	return out[:min(len(out), maxHostPrefixes)], nil
}

// MinPort is the lowest port that this process may listen on.
func MinPort() uint16 {
	if mayBindLow() {
		return 1
	}
	b, err := os.ReadFile("/proc/sys/net/ipv4/ip_unprivileged_port_start")
	if err != nil {
		return 1024
	}
	n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 16)
	if err != nil {
		return 1024
	}
	return uint16(max(n, 1))
}

// mayBindLow reports whether the process holds CAP_NET_BIND_SERVICE.
func mayBindLow() bool {
	hdr := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&hdr, &data[0]); err != nil {
		return false
	}
	return data[0].Effective&(1<<unix.CAP_NET_BIND_SERVICE) != 0
}
