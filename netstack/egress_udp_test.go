package netstack

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// fakePackets is a socket to a fakeEgress, whose servers really have addresses of this host.
type fakePackets struct {
	*hostEgressSocket
	out *fakeEgress

	mu    sync.Mutex
	names map[netip.AddrPort]netip.AddrPort // of the servers, by their real addresses
}

func (o *fakeEgress) ListenPacket(ctx context.Context, _ string) (net.PacketConn, error) {
	pc, err := (&net.ListenConfig{}).ListenPacket(ctx, "udp4", loopback+":0")
	if err != nil {
		return nil, err
	}
	u := pc.(*net.UDPConn)
	raw, err := u.SyscallConn()
	if err == nil {
		err = enableErrors("udp4", raw)
	}
	return &fakePackets{
		hostEgressSocket: &hostEgressSocket{udpSocket{UDPConn: u}},
		out:              o,
		names:            make(map[netip.AddrPort]netip.AddrPort),
	}, err
}

func (p *fakePackets) WriteTo(b []byte, to net.Addr) (int, error) {
	name := to.(*net.UDPAddr).AddrPort()
	p.out.mu.Lock()
	p.out.dialed = append(p.out.dialed, name)
	at, ok := p.out.servers[name]
	p.out.mu.Unlock()
	if !ok {
		at = netip.MustParseAddrPort(p.out.udp)
	}
	p.mu.Lock()
	p.names[at] = name
	p.mu.Unlock()
	return len(b), p.send(b, at)
}

func (p *fakePackets) ReadFrom(b []byte) (int, net.Addr, error) {
	chunk, n, from, err := p.next()
	if lost, ok := errors.AsType[*icmpError](err); ok {
		from = lost.to
	}
	if chunk != nil {
		n = copy(b, (*chunk)[:n])
		chunks.Put(chunk)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if name, ok := p.names[from]; ok {
		return n, net.UDPAddrFromAddrPort(name), err
	}
	if from.IsValid() {
		return n, net.UDPAddrFromAddrPort(from), err
	}
	return n, nil, err
}

// mirror starts a server outside that answers with the address that it sees.
func (o *fakeEgress) mirror(t *testing.T, at string) *net.UDPConn {
	t.Helper()
	c, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(loopback)})
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		buf := make([]byte, 64)
		for {
			_, from, err := c.ReadFrom(buf)
			if err != nil {
				return
			}
			_, _ = c.WriteTo([]byte(from.String()), from)
		}
	})
	t.Cleanup(func() { _ = c.Close(); wg.Wait() })
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.servers == nil {
		o.servers = make(map[netip.AddrPort]netip.AddrPort)
	}
	o.servers[netip.MustParseAddrPort(at)] = c.LocalAddr().(*net.UDPAddr).AddrPort()
	return c
}

// receive returns the next datagram.
func (c *stackPacketConn) receive(t *testing.T) (msg string, from netip.AddrPort) {
	t.Helper()
	late := time.AfterFunc(time.Minute, func() { _ = c.Close() })
	defer late.Stop()
	chunk, n, from, err := c.next()
	if err != nil {
		t.Fatal(err)
	}
	defer chunks.Put(chunk)
	return string((*chunk)[:n]), from
}

// All destinations see the same address of a task's socket (RFC 4787, REQ-1), so that others can reach it through a
// NAT. Only addresses that it has sent to can answer.
func TestEgressUDPMapping(t *testing.T) {
	n, task, _, out := egressWorld(t)
	servers := []string{"203.0.113.1:3478", "203.0.113.2:3478", "203.0.113.3:9"}
	for _, at := range servers {
		out.mirror(t, at)
	}
	stranger, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(loopback2)})
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	c, err := task.openUDP(netip.AddrPortFrom(task.addr, 4000), netip.AddrPort{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var seen string
	for _, at := range servers {
		if err := c.send([]byte("?"), netip.MustParseAddrPort(at)); err != nil {
			t.Fatal(err)
		}
		msg, from := c.receive(t)
		if seen == "" {
			seen = msg
		}
		if from.String() != at || msg != seen {
			t.Errorf("%s answers %s for %s, others saw %s", from, msg, at, seen)
		}
		if _, err := stranger.WriteToUDPAddrPort([]byte("hello"), netip.MustParseAddrPort(seen)); err != nil {
			t.Fatal(err)
		}
	}
	if u := n.proxy.live.Load().egress.udp; u.count() != 1 {
		t.Errorf("%d sockets for one of a task", u.count())
	}
}

// If a task has too many sockets, the latest stay: a resolver opens one for each query.
func TestEgressUDPMakesRoom(t *testing.T) {
	n, task, _, out := egressWorld(t)
	out.mirror(t, "203.0.113.1:9")
	out.mirror(t, "203.0.113.1:53")
	u := n.proxy.live.Load().egress.udp
	u.resize(8)
	for i := range 50 {
		c, err := task.openUDP(netip.AddrPortFrom(task.addr, uint16(4000+i)), netip.AddrPort{})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		port := 9
		if i >= 40 {
			port = 53
		}
		if err := c.send([]byte("?"), netip.MustParseAddrPort(fmt.Sprint("203.0.113.1:", port))); err != nil {
			t.Fatal(err)
		}
		c.receive(t)
	}
	polltest.Until(t, "only sockets that may get more answers are left", func() bool {
		u.mu.Lock()
		defer u.mu.Unlock()
		for _, m := range u.flows {
			if !m.other {
				return false
			}
		}
		return len(u.flows) == u.count() && len(u.flows) <= 8
	})
}

func TestUDPTimer(t *testing.T) {
	var query, stream udpTimer
	query.original()
	query.reply()
	query.reply()
	stream.original()
	stream.reply()
	stream.original()
	for _, c := range []struct {
		name  string
		timer *udpTimer
		want  time.Duration
	}{{"query", &query, udpTimeout}, {"stream", &stream, udpStreamTimeout}} {
		if now := time.Now(); c.timer.expired(now.Add(c.want-time.Minute)) ||
			!c.timer.expired(now.Add(c.want+time.Second)) {
			t.Errorf("a %s does not end after %s", c.name, c.want)
		}
	}
}

// If a task sends first, it does so from the port at which it is published, also after its flow with the client has
// ended.
func TestPublishUDPTaskSendsFirst(t *testing.T) { inNamespace(t, testTaskSendsFirst) }

func testTaskSendsFirst(t *testing.T) {
	w := newTestWorld(t)
	n := w.node("100.127.0.1", func(c *Config) { c.PublishAddr = netip.Addr{} })
	a, b := w.task(n, "10.1.0.10"), w.task(n, "10.1.0.11")
	port := freePort(t, "udp")
	w.publish("udp", port, backend(a, n), backend(b, n))
	client, err := net.ListenUDP("udp4", &net.UDPAddr{IP: outwardAddr.AsSlice()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_ = client.SetDeadline(time.Now().Add(time.Minute))
	at := client.LocalAddr().(*net.UDPAddr).AddrPort()
	for _, task := range []*testTask{a, b, a} {
		s, err := task.openUDP(netip.AddrPortFrom(task.addr, 80), netip.AddrPort{})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.send([]byte("invite"), at); err != nil {
			t.Fatal(err)
		}
		buf := make([]byte, 64)
		k, from, err := client.ReadFromUDPAddrPort(buf)
		if err != nil || string(buf[:k]) != "invite" || from.Port() != port {
			t.Fatalf("%q from %s, %v; want it from port %d", buf[:k], from, err, port)
		}
		if _, err := client.WriteToUDPAddrPort([]byte("ok"), from); err != nil {
			t.Fatal(err)
		}
		if msg, from := s.receive(t); msg != "ok" || from != at {
			t.Errorf("task %s got %q from %s", task.addr, msg, from)
		}
		_ = s.Close()
		n.proxy.live.Load().publish.udp.endIf(func(*udpFlow) bool { return true })
	}
}
