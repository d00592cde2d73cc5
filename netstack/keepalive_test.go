package netstack

import (
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
)

// wantKeepalive checks how long an idle connection waits for a peer that does not answer, and that a peer that answers
// may take any time to read.
func wantKeepalive(t *testing.T, keepalive bool, idle, interval time.Duration, count int, userTimeout time.Duration) {
	t.Helper()
	if d := idle + time.Duration(count)*interval; !keepalive || d < 5*time.Minute || d > 15*time.Minute {
		t.Errorf("an idle connection whose peer is gone ends after %s (keepalive %t), want 5 to 15 minutes", d,
			keepalive)
	}
	if userTimeout != 0 {
		t.Errorf("a peer that does not read for %s loses its connection", userTimeout)
	}
}

// A peer that is gone does not hold a connection for hours (failure class G5).
func TestKeepaliveOfStackConnections(t *testing.T) {
	w, n1, _, t1, _ := twoNodes(t)
	t1.echoTCP(t, 80)
	w.publish("tcp", freePort(t, "tcp"), backend(t1, n1))
	c, err := n1.proxy.live.Load().publish.dialTask(t.Context(), netip.AddrPort{}, netip.AddrPortFrom(t1.addr, 80))
	if err != nil {
		t.Fatal(err)
	}
	defer c.abort()
	var idle tcpip.KeepaliveIdleOption
	var interval tcpip.KeepaliveIntervalOption
	var userTimeout tcpip.TCPUserTimeoutOption
	_ = c.ep.GetSockOpt(&idle)
	_ = c.ep.GetSockOpt(&interval)
	_ = c.ep.GetSockOpt(&userTimeout)
	count, _ := c.ep.GetSockOptInt(tcpip.KeepaliveCountOption)
	wantKeepalive(t, c.ep.SocketOptions().GetKeepAlive(), time.Duration(idle), time.Duration(interval), count,
		time.Duration(userTimeout))
}

// The same is true for sockets of the host: those to the outside, and those of clients of a published port.
func TestKeepaliveOfHostConnections(t *testing.T) {
	w, n1, _, t1, _ := twoNodes(t)
	port := freePort(t, "tcp")
	w.publish("tcp", port, backend(t1, n1))
	pub := n1.proxy.live.Load().publish
	pub.mu.Lock()
	ln := pub.ports[portKey{"tcp", port}].open[0].Closer.(*portReader).socket.(*net.TCPListener)
	pub.mu.Unlock()
	out, err := hostDialer{}.DialContext(t.Context(), "tcp", netip.MustParseAddrPort(ln.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	option := func(c syscall.Conn, level, name int) (value int) {
		t.Helper()
		raw, err := c.SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		if err := raw.Control(func(fd uintptr) { value, err = unix.GetsockoptInt(int(fd), level, name) }); err != nil {
			t.Fatal(err)
		}
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
	c := out.(*net.TCPConn)
	seconds := func(name int) time.Duration { return time.Duration(option(c, unix.IPPROTO_TCP, name)) * time.Second }
	wantKeepalive(
		t,
		option(c, unix.SOL_SOCKET, unix.SO_KEEPALIVE) == 1,
		seconds(unix.TCP_KEEPIDLE),
		seconds(unix.TCP_KEEPINTVL),
		option(c, unix.IPPROTO_TCP, unix.TCP_KEEPCNT),
		time.Duration(option(c, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT))*time.Millisecond,
	)
	// Accepted connections inherit the timeout from the listener.
	if ms := option(ln, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT); ms != 0 {
		t.Errorf("a client that does not read for %d ms loses its connection", ms)
	}
	if proto := option(ln, unix.SOL_SOCKET, unix.SO_PROTOCOL); proto != unix.IPPROTO_TCP {
		t.Errorf("the port speaks protocol %d, want plain TCP", proto)
	}
}
