package netstack

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"runtime/debug"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func notAvailable(to net.Addr) error {
	return &net.OpError{Op: "dial", Addr: to, Err: unix.EADDRNOTAVAIL}
}

// exhaustedEgress has no ports while full is set.
type exhaustedEgress struct {
	*fakeEgress
	full atomic.Bool
}

func (o *exhaustedEgress) DialContext(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	if o.full.Load() {
		return nil, notAvailable(net.TCPAddrFromAddrPort(to))
	}

	return o.fakeEgress.DialContext(ctx, network, to)
}

func (o *exhaustedEgress) ListenPacket(context.Context, string) (net.PacketConn, error) {
	return nil, os.NewSyscallError("bind", unix.EADDRINUSE)
}

func exhaustedWorld(t *testing.T) (*testNode, *testTask, *exhaustedEgress) {
	out := &exhaustedEgress{fakeEgress: newFakeEgress(t)}
	out.full.Store(true)

	w := newTestWorld(t)
	n := w.node("100.127.0.1", func(c *Config) { c.Egress = out })
	task := w.task(n, "10.1.0.10")

	tabs := egressTables()
	tabs.Services = map[netip.Addr]string{task.addr: "shop"}
	n.set(tabs)

	return n, task, out
}

func wantPortShortage(t *testing.T, n *testNode, to netip.AddrPort) {
	t.Helper()

	got := n.proxy.budget.State().Shortages
	if len(got) != 1 || got[0].Service != "shop" || got[0].Cause != budget.NoPorts || got[0].Destination != to {
		t.Errorf("the shortages are %+v, want one of ports, of shop to %s", got, to)
	}
}

// The task is not refused, as if the server were down. It connects once a port is free.
func TestTaskWaitsForSourcePort(t *testing.T) {
	t.Parallel()

	n, task, out := exhaustedWorld(t)
	to := netip.MustParseAddrPort("203.0.113.9:5432")

	result := make(chan error, 1)
	go func() {
		_, err := task.dial(t.Context(), to.String())
		result <- err
	}()

	polltest.Until(t, "the node has counted the shortage, or answered", func() bool {
		return n.proxy.budget.Total(budget.NoPorts) > 0 || len(result) > 0
	})
	wantPortShortage(t, n, to)

	out.full.Store(false)
	if err := <-result; err != nil {
		t.Errorf("connect after the shortage: %v", err)
	}
}

func TestShortageOfUDPPorts(t *testing.T) {
	n, task, _ := exhaustedWorld(t)

	if n.proxy.live.Load().egress.udp.of(netip.AddrPortFrom(task.addr, 4000)) != nil {
		t.Fatal("the task has a socket")
	}

	wantPortShortage(t, n, netip.AddrPort{})
}

// countingDialer has 64 ports for each destination, which never become free.
type countingDialer struct {
	Egress
	used map[portsTo]int
}

type portsTo struct {
	from portRange
	to   netip.AddrPort
}

func (*countingDialer) sourcePorts() (portRange, bool) { return portRange{1000, 1063}, true }

func (d *countingDialer) dialFrom(_ context.Context, from portRange, to netip.AddrPort) (net.Conn, error) {
	key := portsTo{from, to}
	if d.used[key] == from.size() {
		return nil, notAvailable(net.TCPAddrFromAddrPort(to))
	}

	d.used[key]++

	return new(net.TCPConn), nil
}

// dialAll connects until the service gets no port, and returns the functions for the ends of its connections.
func dialAll(t *testing.T, s *portShares, service string, to netip.AddrPort) (ends []func()) {
	t.Helper()

	for {
		_, closed, err := s.dial(t.Context(), service, to)
		if errors.Is(err, errNoSourcePort) {
			return ends
		}

		if err != nil {
			t.Fatal(err)
		}

		ends = append(ends, closed)
	}
}

func TestServicesShareSourcePorts(t *testing.T) {
	s := newPortShares(&countingDialer{used: map[portsTo]int{}})
	s.timeWait = 0

	var ends []func()
	for _, c := range []struct {
		service, to string
		want        int
	}{
		{"greedy", "192.0.2.1:5432", 56},
		{"second", "192.0.2.1:5432", 4},
		{"greedy", "192.0.2.1:5432", 0},
		{"third", "192.0.2.1:5432", 2},
		{"greedy", "192.0.2.1:443", 56},
	} {
		got := dialAll(t, s, c.service, netip.MustParseAddrPort(c.to))
		if len(got) != c.want {
			t.Errorf("%s got %d ports to %s, want %d", c.service, len(got), c.to, c.want)
		}

		ends = append(ends, got...)
	}

	for _, closed := range ends {
		closed()
	}

	polltest.Until(t, "the reserve is free", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()

		return len(s.taken) == 0
	})
}

// TestKernelPorts uses the ports of a network namespace of its own.
func TestKernelPorts(t *testing.T) {
	inNamespace(t, func(t *testing.T) {
		if !canLimitPorts() {
			skiptest.Lacks(t, "Linux 6.3")
		}

		server, err := net.Listen("tcp", netip.AddrPortFrom(outwardAddr, 5432).String())
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()

		if err := os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte("40000 40031"), 0); err != nil {
			t.Fatal(err)
		}

		defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a finalizer would close connections

		s := newPortShares(newUplink(nil))
		for _, c := range []struct {
			service string
			want    int
		}{{"greedy", 28}, {"second", 2}} {
			if got := len(dialAll(t, s, c.service, addrPortOf(server.Addr()))); got != c.want {
				t.Errorf("%s got %d of 32 ports, want %d", c.service, got, c.want)
			}
		}
	})
}

// Linux also says EADDRNOTAVAIL if it has no IPv6 address to send from.
func TestMissingAddressIsNoShortage(t *testing.T) {
	unreachable := netip.MustParseAddrPort("[fe80::1]:53") // no route leads there without a zone

	for _, to := range []net.Addr{net.TCPAddrFromAddrPort(unreachable), net.UDPAddrFromAddrPort(unreachable)} {
		if lacksPort(notAvailable(to)) {
			t.Errorf("%s without a source address counts as a shortage of ports", to.Network())
		}
	}
}
