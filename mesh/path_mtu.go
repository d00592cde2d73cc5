package mesh

import (
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"

	wg "golang.zx2c4.com/wireguard/device"
)

const (
	// overhead4 and overhead6 are the bytes that a datagram over IPv4 and IPv6 has besides the packet in it.
	overhead4, overhead6 = 20 + 8 + wg.MessageTransportSize, 40 + 8 + wg.MessageTransportSize
	// padding: WireGuard pads packets to a multiple of it, but not beyond the Device's MTU.
	padding = wg.PaddingMultiple
)

// MTU returns how large a packet to an address of a peer may be so that its datagram is not fragmented, as far as this
// host knows the path to the peer: from the link, the route, and recent reports of routers. It returns 0 if that is
// unknown. If the result is more than the Device's MTU, the mesh accepts larger packets from then on. Each call opens a
// socket to ask the kernel.
func (m *Mesh) MTU(a netip.Addr) int {
	to := m.filter.endpoint(a)
	usual, err := m.cfg.Device.MTU()
	if err != nil || !to.IsValid() {
		return 0
	}
	outer, err := pathMTU(m.cfg.Listen.Addr(), to)
	if err != nil {
		m.cfg.Logger.Debug("get the path MTU", "addr", to, "err", err)
		return 0
	}
	mtu := innerMTU(outer, to.Addr().Is4(), usual)
	if dev := m.live.Load(); dev != nil && mtu > usual {
		dev.EnlargeBuffers(mtu)
	}
	return mtu
}

// packetSize returns the size of the largest packet to a UDP address or a relay, at most the Device's MTU.
func (m *Mesh) packetSize(to netip.AddrPort) int {
	usual, err := m.cfg.Device.MTU()
	if err != nil {
		return 0
	}
	if !to.IsValid() { // a relay
		return usual
	}
	outer, err := pathMTU(m.cfg.Listen.Addr(), to)
	if err != nil {
		return usual
	}
	return min(usual, innerMTU(outer, to.Addr().Is4(), usual))
}

// innerMTU returns how large a packet in a datagram may be that fits a path. usual is the Device's MTU.
func innerMTU(outer int, v4 bool, usual int) int {
	mtu := min(outer, maxUDP) - overhead6
	if v4 {
		mtu = min(outer, maxUDP) - overhead4
	}
	if mtu < usual {
		return mtu &^ (padding - 1)
	}
	return max(usual, mtu-padding+1)
}

// pathMTU gets the path MTU from the kernel (IP_MTU, ip(7)). That needs no privileges and sends nothing.
func pathMTU(from netip.Addr, to netip.AddrPort) (int, error) {
	family, level, option := unix.AF_INET, unix.IPPROTO_IP, unix.IP_MTU
	if to.Addr().Is6() {
		family, level, option = unix.AF_INET6, unix.IPPROTO_IPV6, unix.IPV6_MTU
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, fmt.Errorf("open socket: %w", err)
	}
	defer unix.Close(fd)
	if from.IsValid() && !from.IsUnspecified() && from.Is4() == to.Addr().Is4() {
		if err := unix.Bind(fd, sockaddr(netip.AddrPortFrom(from, 0))); err != nil {
			return 0, fmt.Errorf("bind to %s: %w", from, err)
		}
	}
	if err := unix.Connect(fd, sockaddr(to)); err != nil {
		return 0, fmt.Errorf("connect to %s: %w", to, err)
	}
	mtu, err := unix.GetsockoptInt(fd, level, option)
	if err == nil && mtu <= overhead6 {
		err = errors.New("no packet fits")
	}
	return mtu, err
}

func sockaddr(a netip.AddrPort) unix.Sockaddr {
	if a.Addr().Is4() {
		return &unix.SockaddrInet4{Port: int(a.Port()), Addr: a.Addr().As4()}
	}
	return &unix.SockaddrInet6{Port: int(a.Port()), Addr: a.Addr().As16(), ZoneId: scope(a.Addr().Zone())}
}
