package netstack

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// closedEgress refuses all connections.
type closedEgress struct{}

func (closedEgress) DialContext(context.Context, string, netip.AddrPort) (net.Conn, error) {
	return nil, syscall.ECONNREFUSED
}

func (closedEgress) ListenPacket(context.Context, string) (net.PacketConn, error) {
	return nil, syscall.ECONNREFUSED
}

// FuzzInject gives the stack what a task may send. The first byte cuts the input into two packets, for fragments.
func FuzzInject(f *testing.F) {
	add := func(first, second []byte) { f.Add(append(append([]byte{byte(len(first))}, first...), second...)) }
	const task = "10.1.0.10"
	for _, to := range []string{"203.0.113.9", "10.1.0.1", "100.127.0.1"} {
		add(nil, netstacktest.Segment(task+":4000", to+":80", 0, 0, packet.SYN, nil))
		add(nil, netstacktest.Datagram(task+":9", to+":53", nil))
		add(nil, netstacktest.Ping(task, to))
	}
	add(nil, packet.AppendHeader(nil, addr("fd00::1"), addr("2001:db8::1"), unix.IPPROTO_ICMPV6, 0))
	whole := netstacktest.Datagram(task+":9", "203.0.113.9:53", nil)
	frag := bytes.Clone(whole)
	frag[6] = 0x20 // more fragments
	netstacktest.Fix(frag)
	add(frag, whole)
	// An ICMP error about a packet with IP options crashed gVisor once (gVisor 41ccfb37a).
	quoted := packet.AppendHeader(nil, addr("203.0.113.9"), addr(task), unix.IPPROTO_UDP, 12)
	quoted = append(quoted, 1, 1, 1, 0, 0, 9, 0, 53, 0, 8, 0, 0)
	quoted[0] = 0x46
	netstacktest.Fix(quoted)
	for _, to := range []string{"203.0.113.9:0", "10.1.0.1:0"} {
		add(nil, netstacktest.PortUnreachable(task+":0", to, quoted))
	}

	n := &testNode{self: netip.MustParseAddr("100.127.0.1")}
	n.tabs.Store(compile(&Tables{}))
	cfg := Config{MTU: DefaultMTU, Egress: closedEgress{}, Logger: slog.New(slog.DiscardHandler)}
	p, err := newProxy(cfg, n.tabs.Load)
	if err != nil {
		f.Fatal(err)
	}
	n.proxy = p
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- p.run(ctx, func([]packet.Packet) {}) }()
	f.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			f.Errorf("run: %v", err)
		}
	})
	polltest.Until(f, "the stack runs", func() bool { return p.live.Load() != nil })
	p.live.Load().egress.pings.open = func(netip.Addr) (net.Conn, error) { return nil, syscall.EACCES }
	n.set(egressTables())
	f.Fuzz(func(_ *testing.T, b []byte) {
		if len(b) == 0 {
			return
		}
		cut := min(int(b[0]), len(b)-1)
		for _, ip := range [][]byte{b[1 : 1+cut], b[1+cut:]} {
			n.inject(ip)
		}
	})
}
