package netstack

import (
	"encoding/binary"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// pingConn answers each echo request as the kernel's ICMP socket would, with its own identifier.
type pingConn struct {
	net.Conn
	replies chan []byte
	done    chan struct{}
	once    sync.Once
}

func (c *pingConn) Write(b []byte) (int, error) {
	r := append([]byte(nil), b...)
	r[0] = 0
	binary.BigEndian.PutUint16(r[4:], 0xdead)
	c.replies <- r
	return len(b), nil
}

func (c *pingConn) Read(b []byte) (int, error) {
	select {
	case r := <-c.replies:
		return copy(b, r), nil
	case <-c.done:
		return 0, net.ErrClosed
	}
}

func (c *pingConn) SetReadDeadline(time.Time) error { return nil }
func (c *pingConn) Close() error                    { c.once.Do(func() { close(c.done) }); return nil }

func TestEgressPing(t *testing.T) {
	got := make(chan []byte, 16)
	w := newTestWorld(t)
	n := w.node("100.127.0.1", nil)
	n.set(egressTables())
	n.proxy.live.Load().egress.pings.open = func(dst netip.Addr) (net.Conn, error) {
		if dst == netip.MustParseAddr("203.0.113.66") {
			return nil, syscall.EACCES
		}
		return &pingConn{replies: make(chan []byte, 16), done: make(chan struct{})}, nil
	}
	n.proxy.live.Load().out = func(pkts []packet.Packet) { got <- copyOf(&pkts[0]) }
	ping := func(src, dst string) {
		msg := []byte{byte(header.ICMPv4Echo), 0, 0, 0, 0x12, 0x34, 0, 1, 'a', 'b'}
		ip := packet.AppendHeader(nil, netip.MustParseAddr(src), netip.MustParseAddr(dst), unix.IPPROTO_ICMP, len(msg))
		ip = append(ip, msg...)
		netstacktest.Fix(ip)
		n.inject(ip)
	}
	recv := func() []byte {
		select {
		case b := <-got:
			return b
		case <-time.After(time.Minute):
			t.Fatal("no packet")
			return nil
		}
	}
	ping("10.1.0.10", "203.0.113.9")
	r := recv()
	wantSound(t, packet.VnetHeader{}, r)
	if r[20] != 0 || binary.BigEndian.Uint16(r[24:]) != 0x1234 || string(r[28:]) != "ab" ||
		packet.Src(r) != netip.MustParseAddr("203.0.113.9") || packet.Dst(r) != netip.MustParseAddr("10.1.0.10") {
		t.Errorf("reply % x", r)
	}
	ping("10.1.0.10", "203.0.113.66")
	if r := recv(); r[20] != 3 || r[21] != 13 {
		t.Errorf("want administratively prohibited, got % x", r)
	}
	ping("10.1.0.10", "127.0.0.1")
	ping("10.2.0.10", "203.0.113.9")
	ping("10.1.0.10", "10.1.0.77")
	select {
	case b := <-got:
		t.Errorf("answered % x", b)
	case <-time.After(50 * time.Millisecond):
	}
}
