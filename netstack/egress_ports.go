package netstack

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// portReserveShare: the last part in so many of the host's ephemeral ports is the reserve.
	portReserveShare = 4
	// hostTimeWait is how long Linux keeps the port of a connection that it has closed first.
	hostTimeWait = time.Minute
	// portRangeMaxAge is how soon a change of the host's range takes effect.
	portRangeMaxAge = time.Second
)

// errNoSourcePort means that a service can get no port of the host for a destination.
var errNoSourcePort = errors.New("no source port is free")

// portRange includes both ends.
type portRange struct{ first, last uint16 }

func (r portRange) size() int { return int(r.last) - int(r.first) + 1 }

// ephemeralPorts returns the host's range of ephemeral ports, and whether it could be read. If not, it is Linux's
// default.
func ephemeralPorts() (r portRange, known bool) {
	text, _ := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range")
	if _, err := fmt.Sscan(string(text), &r.first, &r.last); err != nil {
		return portRange{32768, 60999}, false
	}

	return r, true
}

// A rangeDialer is an Egress that can choose the source ports of its TCP connections.
type rangeDialer interface {
	// sourcePorts returns all ports that it may use, and false if it cannot choose among them.
	sourcePorts() (portRange, bool)
	dialFrom(ctx context.Context, from portRange, to netip.AddrPort) (net.Conn, error)
}

// canLimitPorts reports whether the kernel has IP_LOCAL_PORT_RANGE (Linux 6.3).
var canLimitPorts = sync.OnceValue(func() bool {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)

	return unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_LOCAL_PORT_RANGE, 0) == nil
})

func (u *uplink) sourcePorts() (portRange, bool) {
	last := u.ports.Load()
	if last == nil || time.Since(last.at) > portRangeMaxAge {
		last = &dated[portRange]{at: time.Now()}
		if r, known := ephemeralPorts(); known {
			last.value = r
		}

		u.ports.Store(last)
	}

	return last.value, last.value != portRange{} && canLimitPorts()
}

func (u *uplink) dialFrom(ctx context.Context, from portRange, to netip.AddrPort) (net.Conn, error) {
	limit := func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) {
			// After a failure the socket has the whole range, which only costs the other services their share.
			_ = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_LOCAL_PORT_RANGE, int(from.last)<<16|int(from.first))
		})
	}
	d := net.Dialer{KeepAliveConfig: hostKeepalive, Control: limit}

	return d.DialContext(ctx, "tcp", throughNAT64(u.nat64(), to).String())
}

// lacksPort reports whether a socket has failed because the host has no free port for it.
func lacksPort(err error) bool {
	if errors.Is(err, errPortTaken) || errors.Is(err, unix.EADDRINUSE) || errors.Is(err, unix.EAGAIN) {
		return true
	}

	var dial *net.OpError
	if !errors.Is(err, unix.EADDRNOTAVAIL) || !errors.As(err, &dial) {
		return false
	}

	// That error also means that the host has no IPv6 address to send from. For UDP it means nothing else.
	to, isTCP := dial.Addr.(*net.TCPAddr)

	return isTCP && (to.IP.To4() != nil || sourceAddrTo(to.AddrPort()).IsValid())
}

// portShares keeps one service from using up the host's source ports to a destination. Safe for concurrent use.
//
// Connections take their ports from the first three quarters of the range, which the kernel accounts for. Only when
// those are in use for a destination does a service get ports of the reserve, as long as it holds fewer of them than
// are left. So a service alone gets seven eighths of all ports, and the next one half of the rest.
type portShares struct {
	outside  Egress
	timeWait time.Duration

	mu    sync.Mutex
	taken map[portHolder]int // ports of the reserve
}

// portHolder is a service's use of a destination, or that of all services.
type portHolder struct {
	to      netip.AddrPort
	service string
	all     bool
}

func newPortShares(outside Egress) *portShares {
	return &portShares{outside: outside, timeWait: hostTimeWait, taken: map[portHolder]int{}}
}

// dial opens a TCP connection for a service. If that succeeds, the caller calls closed when the connection has ended.
// The error is errNoSourcePort if there is no port for it.
func (s *portShares) dial(ctx context.Context, service string, to netip.AddrPort) (_ net.Conn, closed func(), _ error) {
	dialer, common, reserve := s.ranges()
	if dialer == nil {
		c, err := s.outside.DialContext(ctx, "tcp", to)
		return c, func() {}, asPortError(err)
	}

	c, err := dialer.dialFrom(ctx, common, to)
	if !lacksPort(err) {
		return c, func() {}, err
	}

	holder := portHolder{to: to, service: service}
	if !s.take(holder, reserve.size()) {
		return nil, nil, errNoSourcePort
	}

	c, err = dialer.dialFrom(ctx, reserve, to)
	if err != nil {
		s.release(holder)
		return nil, nil, asPortError(err)
	}

	return c, func() { time.AfterFunc(s.timeWait, func() { s.release(holder) }) }, nil
}

// asPortError returns errNoSourcePort if that is what err means, and otherwise err.
func asPortError(err error) error {
	if lacksPort(err) {
		return errNoSourcePort
	}

	return err
}

// ranges divides the host's ports. The dialer is nil if they cannot be divided.
func (s *portShares) ranges() (dialer rangeDialer, common, reserve portRange) {
	dialer, ok := s.outside.(rangeDialer)
	if !ok {
		return nil, portRange{}, portRange{}
	}

	all, ok := dialer.sourcePorts()
	if !ok || all.size() < portReserveShare {
		return nil, portRange{}, portRange{}
	}

	lastCommon := all.last - uint16(all.size()/portReserveShare)

	return dialer, portRange{all.first, lastCommon}, portRange{lastCommon + 1, all.last}
}

// take counts a port of a reserve of that size, and reports whether the holder may have it.
func (s *portShares) take(h portHolder, size int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	all := portHolder{to: h.to, all: true}
	if s.taken[h] >= size-s.taken[all] {
		return false
	}

	s.taken[h]++
	s.taken[all]++

	return true
}

func (s *portShares) release(h portHolder) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, key := range []portHolder{h, {to: h.to, all: true}} {
		s.taken[key]--
		if s.taken[key] == 0 {
			delete(s.taken, key)
		}
	}
}
