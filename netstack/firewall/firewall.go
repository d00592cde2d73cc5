// Package firewall applies egress lists (package egress) to the tasks of one node, and keeps them from the ports of
// its machine. It has the state that this needs: which addresses a task has learned for its names, which addresses are
// the machine's own, and what was refused.
//
// It sees no packets. netstack asks a task's Filter about each connection and DNS query, and ends the connections that
// a changed list forbids.
//
// Start with filter.go, which has the decisions for one task.
//
// All methods are safe for concurrent use. The package has no goroutine and no timer.
package firewall

import (
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/state/egress"
)

const (
	// interfacesMaxAge is how long the machine's addresses are used before they are listed again.
	interfacesMaxAge = time.Second
	// lanBits is the prefix length of an IPv6 LAN, whose devices have global addresses.
	lanBits = 64
)

// Firewall has what the filters of a node share.
type Firewall struct {
	log            *slog.Logger
	interfaceAddrs func() ([]net.Addr, error)
	localRoutes    func() ([]netip.Prefix, error)
	interfaces     atomic.Pointer[interfaces]
	nodes          atomic.Pointer[map[netip.Addr]bool]
	served         func(protocol string, to netip.AddrPort) bool
	refusals       refusals
}

// interfaces has the machine's addresses, with the lengths of their subnets.
type interfaces struct {
	addrs  []netip.Prefix
	listed time.Time
	known  bool
	// local has the results of localRoutes.
	local []netip.Prefix
}

// New returns a firewall that knows no other nodes.
func New(log *slog.Logger) *Firewall {
	w := &Firewall{log: log, interfaceAddrs: net.InterfaceAddrs, localRoutes: localRoutes}
	w.SetNodes(nil)
	w.SetServed(func(string, netip.AddrPort) bool { return false })
	return w
}

// SetNodes sets the addresses of the swarm's machines. They are not public, or a list would mean something else on each
// node. The caller must not change the map afterwards.
func (w *Firewall) SetNodes(addrs map[netip.Addr]bool) { w.nodes.Store(&addrs) }

// IsPublic reports whether an address is on the internet, and belongs neither to this machine or its IPv6 LAN, nor to
// another node.
func (w *Firewall) IsPublic(a netip.Addr) bool {
	a = inner(a)
	if !egress.IsPublic(a) || (*w.nodes.Load())[a] {
		return false
	}
	own := w.listInterfaces()
	return own.known && !slices.ContainsFunc(own.addrs, func(p netip.Prefix) bool {
		return p.Addr() == a || (a.Is6() && p.Bits() >= lanBits && p.Contains(a))
	})
}

// isOwn reports whether this machine has an address, or receives what is sent to it.
func (w *Firewall) isOwn(a netip.Addr) bool {
	own := w.listInterfaces()
	if !own.known {
		return canBind(a)
	}

	isListed := slices.ContainsFunc(own.addrs, func(p netip.Prefix) bool { return p.Addr() == a })
	return isListed || slices.ContainsFunc(own.local, func(p netip.Prefix) bool { return p.Contains(a) })
}

// listInterfaces returns the machine's addresses. If they cannot be listed, it keeps the last result.
func (w *Firewall) listInterfaces() *interfaces {
	last := w.interfaces.Load()
	if last != nil && time.Since(last.listed) < interfacesMaxAge {
		return last
	}
	addrs, err := w.interfaceAddrs()
	next := &interfaces{listed: time.Now(), known: err == nil}
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			next.addrs = append(next.addrs, p)
		}
	}
	switch {
	case err != nil && last == nil:
		w.log.Warn("egress lists allow no public address until this machine's addresses can be listed", "err", err)
	case err != nil:
		next.addrs, next.known = last.addrs, last.known
	}

	if next.local, err = w.localRoutes(); err != nil && last != nil {
		next.local = last.local
	}

	w.interfaces.Store(next)
	return next
}

// The well-known prefixes of NAT64 (RFC 6052) and 6to4 (RFC 3056).
var (
	nat64     = netip.MustParsePrefix("64:ff9b::/96")
	sixToFour = netip.MustParsePrefix("2002::/16")
)

// inner returns the IPv4 address to which an IPv6 address with a well-known prefix leads, and other addresses
// unchanged.
func inner(a netip.Addr) netip.Addr {
	switch bytes := a.As16(); {
	case nat64.Contains(a):
		return netip.AddrFrom4([4]byte(bytes[12:]))
	case sixToFour.Contains(a):
		return netip.AddrFrom4([4]byte(bytes[2:6]))
	}
	return a.Unmap()
}
