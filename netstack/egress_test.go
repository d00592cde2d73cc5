package netstack

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// fakeEgress connects everything to one listener, refuses 203.0.113.66, and records the addresses.
type fakeEgress struct {
	tcp, udp string

	mu      sync.Mutex
	dialed  []netip.AddrPort
	servers map[netip.AddrPort]netip.AddrPort // see mirror
}

func (o *fakeEgress) DialContext(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	o.mu.Lock()
	o.dialed = append(o.dialed, to)
	o.mu.Unlock()
	if to.Addr() == netip.MustParseAddr("203.0.113.66") {
		return nil, syscall.ECONNREFUSED
	}
	var d net.Dialer
	if network == "udp" {
		return d.DialContext(ctx, "udp", o.udp)
	}
	return d.DialContext(ctx, "tcp", o.tcp)
}

func (o *fakeEgress) count() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.dialed)
}

// newFakeEgress has an echo server for both protocols.
func newFakeEgress(t testing.TB) *fakeEgress {
	ln, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	pc, err := net.ListenPacket("udp", loopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer c.Close()
				_ = c.SetDeadline(time.Now().Add(2 * time.Minute))
				_, _ = io.Copy(c, c)
			})
		}
	})
	wg.Go(func() {
		buf := make([]byte, 65536)
		for {
			n, from, err := pc.ReadFrom(buf)
			if err != nil {
				return
			}
			_, _ = pc.WriteTo(buf[:n], from)
		}
	})
	t.Cleanup(func() { _ = ln.Close(); _ = pc.Close(); wg.Wait() })
	return &fakeEgress{tcp: ln.Addr().String(), udp: pc.LocalAddr().String()}
}

// egressWorld is a node with a task in an ordinary network and one in an internal network, and a fake outside.
func egressWorld(t testing.TB) (n *testNode, open, closed *testTask, out *fakeEgress) {
	out = newFakeEgress(t)
	w := newTestWorld(t)
	n = w.node("100.127.0.1", func(c *Config) { c.Egress = out })
	open, closed = w.task(n, "10.1.0.10"), w.task(n, "10.2.0.10")
	n.set(egressTables())
	return n, open, closed, out
}

func egressTables() *Tables {
	return &Tables{Networks: []Network{
		{
			ID: "net1", Subnets: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/24")}, Gateways: addrs("10.1.0.1"),
			Endpoints: []Endpoint{{Addr: netip.MustParseAddr("10.1.0.10")}},
		},
		{
			ID: "net2", Internal: true,
			Subnets: []netip.Prefix{netip.MustParsePrefix("10.2.0.0/24")}, Gateways: addrs("10.2.0.1"),
			Endpoints: []Endpoint{{Addr: netip.MustParseAddr("10.2.0.10")}},
		},
	}}
}

func (t *testTask) dial(ctx context.Context, to string) (*stackConn, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return t.dialTCP(ctx, netip.AddrPortFrom(t.addr, 0), netip.MustParseAddrPort(to))
}

func TestEgressTCP(t *testing.T) {
	n, open, closed, out := egressWorld(t)
	c, err := open.dial(t.Context(), "203.0.113.9:80")
	if err != nil {
		t.Fatal(err)
	}
	const size = 3 << 20
	go func() {
		_, _ = io.CopyN(c, zeroReader{}, size)
		_ = c.CloseWrite()
	}()
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	if got, err := io.Copy(io.Discard, c); got != size || err != nil {
		t.Errorf("got %d bytes of %d, %v", got, size, err)
	}
	_ = c.Close()

	dialed := out.count()
	for name, tt := range map[string]struct {
		task *testTask
		to   string
	}{
		"unspecified":                {open, "0.0.0.0:80"},
		"link-local":                 {open, "169.254.169.254:80"},
		"its own network":            {open, "10.1.0.77:80"},
		"another network's gateway":  {open, "10.2.0.1:80"},
		"its gateway":                {open, "10.1.0.1:80"},
		"mesh":                       {open, "100.127.0.1:80"},
		"from internal":              {closed, "203.0.113.9:80"},
		"closed port of the gateway": {closed, "10.2.0.1:80"},
	} {
		t.Run(name, func(t *testing.T) {
			c, err := tt.task.dial(t.Context(), tt.to)
			if !errors.Is(err, errRefused) {
				t.Errorf("got %v, want refused", err)
			}
			if err == nil {
				c.abort()
			}
		})
	}
	if out.count() != dialed {
		t.Errorf("dialled %v", out.dialed[dialed:])
	}
	t.Run("refused outside", func(t *testing.T) {
		if _, err := open.dial(t.Context(), "203.0.113.66:80"); !errors.Is(err, errRefused) {
			t.Errorf("got %v, want refused", err)
		}
	})
	polltest.Until(t, "nothing is half open",
		func() bool { return n.proxy.live.Load().egress.attempts.count() == 0 })
}

// A task keeps the ranges of networks that it is not in, and that of the mesh: there it reaches machines outside.
func TestEgressToRangesOfOthers(t *testing.T) {
	n, open, _, out := egressWorld(t)
	tabs := egressTables()
	tabs.MeshSubnet = netip.MustParsePrefix("100.127.0.0/16")
	n.set(tabs)
	for i, to := range []string{"10.2.0.10:80", "10.2.0.77:80", "100.127.5.5:80"} {
		c, err := open.dial(t.Context(), to)
		if err != nil || out.count() != i+1 {
			t.Fatalf("%s: %v, after %d connections to the outside", to, err, out.count())
		}
		c.abort()
	}
}

// With the host's own sockets, tasks cannot reach what listens on the host's loopback.
func TestEgressNeverReachesLoopback(t *testing.T) {
	t.Parallel()
	w := newTestWorld(t)
	n := w.node("100.127.0.1", nil)
	task := w.task(n, "10.1.0.10")
	n.set(egressTables())
	ln, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	// gVisor drops packets of a link to a loopback address.
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if c, err := task.dial(ctx, ln.Addr().String()); err == nil {
		c.abort()
		t.Error("the host's loopback answered")
	}
}

func TestEgressCutWhenTaskLeaves(t *testing.T) {
	n, open, _, _ := egressWorld(t)
	c, err := open.dial(t.Context(), "203.0.113.9:80")
	if err != nil {
		t.Fatal(err)
	}
	defer c.abort()
	if _, err := c.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	tables := egressTables()
	tables.Networks[0].Internal = true
	n.set(tables)
	if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, io.EOF) {
		t.Errorf("read: %v, want a reset", err)
	}
}

func TestEgressUDP(t *testing.T) {
	t.Parallel()
	n, open, closed, out := egressWorld(t)
	ask := func(task *testTask, to string, patience time.Duration) (string, error) {
		c, err := task.dialUDP(netip.AddrPortFrom(task.addr, 0), netip.MustParseAddrPort(to))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		msg := bytes.Repeat([]byte("y"), 3000)
		if err := c.send(msg, netip.AddrPort{}); err != nil {
			return "", err
		}
		_ = c.SetReadDeadline(time.Now().Add(patience))
		buf := make([]byte, 4000)
		k, err := c.Read(buf)
		return string(buf[:k]), err
	}
	got, err := ask(open, "203.0.113.9:53", time.Minute)
	if err != nil || len(got) != 3000 {
		t.Errorf("got %d bytes, %v", len(got), err)
	}
	dialed := out.count()
	for _, to := range []string{"127.0.0.1:53", "10.1.0.77:53", "224.0.0.1:53"} {
		if got, err := ask(open, to, 300*time.Millisecond); err == nil {
			t.Errorf("%s answered %q", to, got)
		}
	}
	if got, err := ask(closed, "203.0.113.9:53", 300*time.Millisecond); err == nil {
		t.Errorf("an internal network's task got %q", got)
	}
	if out.count() != dialed {
		t.Errorf("dialled %v", out.dialed[dialed:])
	}
	n.stop()
	if c := n.proxy.live.Load(); c != nil {
		t.Error("still live")
	}
}

// A task is told that a UDP port outside is not open, as it would be without a stack in between.
func TestEgressUDPRefused(t *testing.T) {
	_, task, _, out := egressWorld(t)
	out.udp = net.JoinHostPort(loopback, fmt.Sprint(freePort(t, "udp")))
	c, err := task.dialUDP(netip.AddrPortFrom(task.addr, 0), netip.MustParseAddrPort("203.0.113.9:53"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.send([]byte("anybody?"), netip.AddrPort{}); err != nil {
		t.Fatal(err)
	}
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	if _, _, _, err := c.next(); !errors.Is(err, errRefused) {
		t.Errorf("got %v, want refused", err)
	}
}

func TestIsOutside(t *testing.T) {
	tabs := compile(egressTables())
	tabs.MeshSubnet = netip.MustParsePrefix("100.127.0.0/16")
	tests := map[string]bool{
		"203.0.113.9":        true,
		"192.168.1.1":        true,
		"10.3.0.1":           true,
		"2001:db8::1":        true,
		"64:ff9b::cb00:7109": true,
		"127.0.0.1":          false,
		"127.8.9.10":         false,
		"0.0.0.0":            false,
		"0.1.2.3":            false,
		"255.255.255.255":    false,
		"224.0.0.251":        false,
		"169.254.169.254":    false,
		"10.1.0.77":          false,
		"10.2.0.1":           false,
		"100.127.3.4":        false,
		"::":                 false,
		"::1":                false,
		"::127.0.0.1":        false,
		"::ffff:127.0.0.1":   false,
		"::ffff:203.0.113.9": false,
		"fe80::1":            false,
		"ff02::1":            false,
		"fd00:ec2::254":      false,
		"64:ff9b::7f00:1":    false,
		"64:ff9b::a9fe:a9fe": false,
		"2002:7f00:1::1":     false,
		"2002:a9fe:a9fe::1":  false,
		"64:ff9b::a01:4d":    false,
		"2001:db8::1%eth0":   false,
	}
	for s, want := range tests {
		if got := isOutside(tabs, netip.MustParseAddr(s)); got != want {
			t.Errorf("isOutside(%s) = %v", s, got)
		}
	}
}

func FuzzIsOutside(f *testing.F) {
	for _, s := range []string{"127.0.0.1", "::ffff:127.0.0.1", "64:ff9b::7f00:1", "2002:7f00:1::", "10.1.0.1"} {
		b, _ := netip.MustParseAddr(s).MarshalBinary()
		f.Add(b)
	}
	tabs := compile(egressTables())
	f.Fuzz(func(t *testing.T, b []byte) {
		a, ok := netip.AddrFromSlice(b)
		if !ok || !isOutside(tabs, a) {
			return
		}
		if u := a.Unmap(); u.IsLoopback() || u.IsUnspecified() || u.IsMulticast() || u.IsLinkLocalUnicast() ||
			tabs.networkOf(u) != nil || a.Is4In6() {
			t.Errorf("%s is treated as outside", a)
		}
	})
}

// The proxy can stop while a task has not completed its handshake.
func TestEgressStopsDuringHandshake(t *testing.T) {
	n, _, _, out := egressWorld(t)
	// No task has the address, so the SYN-ACK gets no answer.
	n.inject(netstacktest.Segment("10.1.0.77:4000", "203.0.113.9:80", 1, 0, packet.SYN, nil))
	polltest.Until(t, "the outside was dialled", func() bool { return out.count() == 1 })
	n.stop() // fails the test if it takes too long
}
