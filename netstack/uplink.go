package netstack

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/ipaddr"
)

const (
	// routesMaxAge and nat64MaxAge are how long a result is used before it is looked up again.
	routesMaxAge = time.Second
	nat64MaxAge  = 10 * time.Second
	// firstLookupWait bounds the wait for the first prefixes. The lookup ends sooner, but run may not be running.
	firstLookupWait = 5 * time.Second
)

// uplink is the Egress of the host. On a machine with only IPv6, it sends to IPv4 addresses through the network's
// NAT64, as a CLAT does (RFC 6877). Everywhere else it is a hostDialer. A nil uplink means that the machine has IPv4.
type uplink struct {
	hostDialer
	log *slog.Logger

	lacksIPv4 atomic.Pointer[dated[bool]]
	prefixes  atomic.Pointer[dated[ipaddr.NAT64]]
	ports     atomic.Pointer[dated[portRange]] // the zero range if it is unknown
	// wanted asks run for a lookup, so an idle node makes none. known is closed after the first.
	wanted chan struct{}
	known  chan struct{}
}

// dated is a result, and when it was found.
type dated[T any] struct {
	value T
	at    time.Time
}

func newUplink(log *slog.Logger) *uplink {
	return &uplink{log: log, wanted: make(chan struct{}, 1), known: make(chan struct{})}
}

// isIPv6Only reports whether the machine has a default route only for IPv6.
func (u *uplink) isIPv6Only() bool {
	if u == nil {
		return false
	}
	last := u.lacksIPv4.Load()
	if last == nil || time.Since(last.at) > routesMaxAge {
		last = &dated[bool]{ipaddr.IsIPv6Only(), time.Now()}
		u.lacksIPv4.Store(last)
	}
	return last.value
}

// nat64 returns the prefixes of a machine with only IPv6. It waits only for the first lookup, because packets wait
// meanwhile.
func (u *uplink) nat64() ipaddr.NAT64 {
	if !u.isIPv6Only() {
		return nil
	}
	if u.needsLookup() {
		select {
		case u.wanted <- struct{}{}:
		default:
		}
	}
	if last := u.prefixes.Load(); last != nil {
		return last.value
	}
	select {
	case <-u.known:
		return u.prefixes.Load().value
	case <-time.After(firstLookupWait):
		return nil
	}
}

func (u *uplink) needsLookup() bool {
	last := u.prefixes.Load()
	return last == nil || time.Since(last.at) > nat64MaxAge
}

// run looks up the prefixes when they are wanted, until ctx ends.
func (u *uplink) run(ctx context.Context) {
	setKnown := sync.OnceFunc(func() { close(u.known) })
	for {
		select {
		case <-ctx.Done():
			return
		case <-u.wanted:
		}
		if u.needsLookup() {
			u.lookUp(ctx)
			setKnown()
		}
	}
}

// lookUp asks the name servers for the NAT64 prefixes. If they do not answer, it keeps the last result.
func (u *uplink) lookUp(ctx context.Context) {
	prefixes, err := ipaddr.FindNAT64(ctx)
	if err != nil {
		u.log.Debug("the name servers have not said whether there is NAT64", "err", err)
		if last := u.prefixes.Load(); last != nil {
			prefixes = last.value
		}
	}
	u.prefixes.Store(&dated[ipaddr.NAT64]{prefixes, time.Now()})
}

// throughNAT64 returns the address to which the machine has to send in order to reach another. Private addresses are
// never translated: behind the NAT64 they would mean some other network.
func throughNAT64(nat64 ipaddr.NAT64, to netip.AddrPort) netip.AddrPort {
	addr := to.Addr().Unmap()
	translatable := len(nat64) > 0 && addr.Is4() && ipaddr.IsPublic(addr)
	if !translatable || ipaddr.HasRoute(addr) {
		return to
	}
	return netip.AddrPortFrom(nat64.ToIPv6(addr), to.Port())
}

// DialContext implements Egress.
func (u *uplink) DialContext(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	return u.hostDialer.DialContext(ctx, network, throughNAT64(u.nat64(), to))
}

// ListenPacket implements Egress.
func (u *uplink) ListenPacket(ctx context.Context, network string) (net.PacketConn, error) {
	nat64 := u.nat64()
	if network != "udp4" || len(nat64) == 0 {
		return u.hostDialer.ListenPacket(ctx, network)
	}
	bothFamilies, err := net.ListenUDP("udp", nil)
	if err != nil {
		return nil, err
	}
	return nat64Socket{bothFamilies, nat64}, nil
}

// nat64Socket is a socket for IPv4 addresses whose datagrams go through NAT64. It reports no ICMP errors.
type nat64Socket struct {
	*net.UDPConn
	nat64 ipaddr.NAT64
}

// WriteTo implements net.PacketConn.
func (s nat64Socket) WriteTo(b []byte, to net.Addr) (int, error) {
	return s.WriteToUDPAddrPort(b, throughNAT64(s.nat64, to.(*net.UDPAddr).AddrPort()))
}

// ReadFrom implements net.PacketConn.
func (s nat64Socket) ReadFrom(b []byte) (int, net.Addr, error) {
	n, from, err := s.ReadFromUDPAddrPort(b)
	if err != nil {
		return 0, nil, err
	}
	addr, translated := s.nat64.ToIPv4(from.Addr())
	if !translated {
		addr = from.Addr().Unmap()
	}
	return n, net.UDPAddrFromAddrPort(netip.AddrPortFrom(addr, from.Port())), nil
}
