package netstack

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
)

// machine has what outlives a node's agents: the devices of two tasks, 10.0.16.2 and .3, and the published ports.
type machine struct {
	out      *fakeEgress
	tables   *Tables
	devices  map[string]*os.File
	tasks    map[string]*netstacktest.Stack
	tcp, udp uint16
	egress   *firewall.Filter // of the next agent's links
	internal bool             // the same

	mu      sync.Mutex
	sockets map[string]*os.File
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	m := &machine{
		out: newFakeEgress(t), devices: map[string]*os.File{}, tasks: map[string]*netstacktest.Stack{},
		tcp: freePort(t, "tcp"), udp: freePort(t, "udp"), sockets: map[string]*os.File{},
	}
	for _, a := range []string{"10.0.16.2", "10.0.16.3"} {
		file, dev, err := netstacktest.NewTUN()
		if err != nil {
			t.Fatal(err)
		}
		s, err := netstacktest.NewStack(dev, DefaultMTU, addr(a))
		if err != nil {
			t.Fatal(err)
		}
		m.devices[a], m.tasks[a] = file, s
		echo(t, s, a+":80")
		answerWithAddresses(t, s, a+":53")
		t.Cleanup(func() { s.Close(); _ = file.Close() }) // first, for connections that no agent carries any more
	}
	t.Cleanup(func() {
		for _, f := range m.sockets {
			_ = f.Close()
		}
	})
	m.serve(3)
	return m
}

// serve makes tasks the backends of the VIP and the ports, in the tables of the next agents.
func (m *machine) serve(tasks ...int) {
	var backends []Backend
	var published []PortBackend
	for _, last := range tasks {
		backends, published = append(backends, on(last)), append(published, PortBackend{Addr: on(last).Addr})
	}
	m.tables = vipTables(backends...)
	m.tables.Ports = []Port{
		{Protocol: "tcp", Port: m.tcp, Target: 80, Backends: published},
		{Protocol: "udp", Port: m.udp, Target: 53, Backends: published},
	}
}

// answerWithAddresses answers each datagram with its own address and the sender's.
func answerWithAddresses(t *testing.T, s *netstacktest.Stack, at string) {
	c, err := s.DialUDP(netip.MustParseAddrPort(at), netip.AddrPort{})
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			_, from, err := c.ReadFrom(make([]byte, 64))
			if err != nil {
				return
			}
			_, _ = c.WriteTo([]byte(at+" "+from.String()), from)
		}
	})
	t.Cleanup(func() { _ = c.Close(); wg.Wait() })
}

func inherit[T any](m *machine, name string, adopt func(*os.File) (T, error), open func() (T, error)) (T, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if f := m.sockets[name]; f != nil {
		return adopt(f)
	}
	s, err := open()
	if err == nil {
		m.sockets[name], err = any(s).(interface{ File() (*os.File, error) }).File()
	}
	return s, err
}

func (m *machine) Listen(network, _ string, open func() (net.Listener, error)) (net.Listener, error) {
	return inherit(m, network, net.FileListener, open)
}

func (m *machine) ListenPacket(network, _ string, open func() (net.PacketConn, error)) (net.PacketConn, error) {
	return inherit(m, network, net.FilePacketConn, open)
}

type testAgent struct {
	*wholeNode
	stop func()
}

// start starts an agent, which takes over from another unless that is nil.
func (m *machine) start(t *testing.T, from *testAgent) *testAgent {
	t.Helper()
	n, err := New(Config{PublishAddr: addr(loopback), Egress: m.out, Sockets: m})
	if err != nil {
		t.Fatal(err)
	}
	n.proxy.limits = patientLimits
	a := &testAgent{wholeNode: &wholeNode{Netstack: n, self: addr(node1)}}
	a.set(m.tables)
	internal := m.internal
	for task, f := range m.devices {
		fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 3)
		if err == nil {
			file := os.NewFile(uintptr(fd), "")
			_, err = n.Attach(LinkConfig{
				TaskID: task, NetworkID: "a", Addrs: addrs(task), Kind: TUN, File: file, Egress: m.egress,
				Internal: func() bool { return internal },
			})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if from != nil {
		theirs, own := socketPair(t)
		sent, earlier := from.HandOver(theirs)
		var h Handover
		text, err := json.Marshal(sent)
		if err := errors.Join(err, json.Unmarshal(text, &h)); err != nil {
			t.Fatal(err)
		}
		conns := []*net.UnixConn{own}
		for _, c := range earlier {
			f, err := c.File()
			if err != nil {
				t.Fatal(err)
			}
			conns = append(conns, unixConn(t, f))
		}
		n.TakeOver(h, conns)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	a.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("run: %v", err)
		}
	})
	t.Cleanup(a.stop)
	<-n.proxy.begun
	return a
}

func socketPair(t *testing.T) (a, b *net.UnixConn) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	return unixConn(t, os.NewFile(uintptr(fds[0]), "")), unixConn(t, os.NewFile(uintptr(fds[1]), ""))
}

func unixConn(t *testing.T, f *os.File) *net.UnixConn {
	t.Helper()
	c, err := net.FileConn(f)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	return c.(*net.UnixConn)
}

func (m *machine) dial(t *testing.T, network, to string) (c net.Conn) {
	t.Helper()
	var err error
	switch task := m.tasks["10.0.16.2"]; {
	case to == "port" && network == "tcp":
		c, err = net.Dial(network, net.JoinHostPort(loopback, strconv.Itoa(int(m.tcp))))
	case to == "port":
		c, err = net.Dial(network, net.JoinHostPort(loopback, strconv.Itoa(int(m.udp))))
	case network == "tcp":
		c, err = task.Dial(t.Context(), netip.MustParseAddrPort(to))
	default:
		c, err = task.DialUDP(netip.MustParseAddrPort("10.0.16.2:4000"), netip.MustParseAddrPort(to))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// roundTrip sends n bytes, and returns the first part of the answer when as many have come back.
func roundTrip(c net.Conn, n int) (string, error) {
	_ = c.SetDeadline(time.Now().Add(2 * time.Minute))
	go func() { _, _ = c.Write(make([]byte, n)) }()
	answer := make([]byte, max(n, 64))
	got, err := io.ReadAtLeast(c, answer, n)
	return string(answer[:min(got, 64)]), err
}

// open makes connections of all kinds. check fails if one has ended, or leads elsewhere than at first.
func (m *machine) open(t *testing.T) (all []net.Conn, check func(when string)) {
	t.Helper()
	sizes := map[net.Conn]int{}
	for range 8 { // with a second backend, the hash prefers that for some of them
		sizes[m.dial(t, "tcp", atVIP(vip4, 80))] = 1000
		sizes[m.dial(t, "udp", "port")] = 1
	}
	sizes[m.dial(t, "tcp", "port")], sizes[m.dial(t, "tcp", "203.0.113.9:80")] = 1<<20, 1<<20
	remote := map[net.Conn]net.Addr{} // a task's connection forgets it when it is reset
	for c := range sizes {
		remote[c] = c.RemoteAddr()
	}
	first := map[net.Conn]string{}
	check = func(when string) {
		t.Helper()
		for c, n := range sizes {
			got, err := roundTrip(c, n)
			if _, ok := first[c]; !ok {
				first[c], all = got, append(all, c)
			}
			if err != nil || got != first[c] {
				t.Fatalf("%s: %s to %s: %q, at first %q: %v", when, remote[c].Network(), remote[c], got, first[c], err)
			}
		}
	}
	check("at first")
	return all, check
}

func drain(t *testing.T, a *testAgent) (ended chan int) {
	ended = make(chan int, 1)
	go func() {
		left := a.Drain(t.Context())
		a.stop()
		ended <- left
	}()
	return ended
}

func TestConnectionsOutliveAgents(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	first := m.start(t, nil)
	oldest, checkOldest := m.open(t)
	m.serve(2, 3)
	second := m.start(t, first)
	firstEnded := drain(t, first)
	checkOldest("after one handover")
	later, checkLater := m.open(t)

	failed := m.start(t, second)
	checkLater("after two")
	failed.stop()
	third := m.start(t, second)
	secondEnded := drain(t, second)
	checkOldest("after an agent has failed")
	checkLater("after an agent has failed")

	for _, c := range later {
		_ = c.Close()
	}
	left := <-secondEnded
	checkOldest("after the end of the agent that it had handed over to")
	for _, c := range oldest {
		_ = c.Close()
	}
	left += <-firstEnded
	if left != 0 {
		t.Errorf("the old agents have ended with %d connections", left)
	}
	polltest.Until(t, "the new agent knows of that", func() bool { return !third.HasPredecessor() })
	m.open(t)
}

// While an agent stops, its stack may still get packets. It would reset the connections of an old agent, which the next
// one can continue.
func TestConnectionsStayUntilOldAgentEnds(t *testing.T) {
	for name, oldEnds := range map[string]bool{"the old agent ends": true, "the new agent stops": false} {
		t.Run(name, func(t *testing.T) {
			theirs, own := socketPair(t)
			defer theirs.Close()
			conn := Tuple{
				Local:  netip.MustParseAddrPort("203.0.113.9:80"),
				Remote: netip.MustParseAddrPort("10.0.16.2:4000"),
			}
			old := predecessors{newPredecessor(own, []Tuple{conn})}
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			if oldEnds {
				_ = theirs.Close()
			} else {
				stop()
			}
			if err := old[0].run(ctx, nil); err != nil {
				t.Fatal(err)
			}
			want := !oldEnds
			if old.any() != want || old.has(conn) != want {
				t.Errorf("the old agent runs: %t, has its connection: %t; want %t", old.any(), old.has(conn), want)
			}
		})
	}
}

// A task's UDP socket keeps its address outside.
func TestEgressUDPStaysWithOldAgent(t *testing.T) {
	m := newMachine(t)
	old := m.start(t, nil)
	c := m.dial(t, "udp", "203.0.113.9:9")
	if _, err := roundTrip(c, 8); err != nil {
		t.Fatal(err)
	}
	next := m.start(t, old)
	for _, size := range []int{8, 4000} { // also in fragments
		if _, err := roundTrip(c, size); err != nil {
			t.Fatal(err)
		}
	}
	if old.Connections() != 1 || next.Connections() != 0 {
		t.Errorf("the old agent has %d sockets, the new one %d", old.Connections(), next.Connections())
	}
}

func TestOldConnectionsEnd(t *testing.T) {
	for name, end := range map[string]func(m *machine, old, next *testAgent){
		"with their task": func(m *machine, _, next *testAgent) {
			next.set(&Tables{})
		},
		"at the limit": func(_ *machine, old, _ *testAgent) {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			if left := old.Drain(ctx); left != 1 {
				t.Errorf("%d connections are left", left)
			}
			old.stop()
		},
	} {
		m := newMachine(t)
		old := m.start(t, nil)
		c := m.dial(t, "tcp", "port")
		if _, err := roundTrip(c, 1); err != nil {
			t.Fatal(err)
		}
		end(m, old, m.start(t, old))
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A connection with the addresses and ports of an old one would end both.
func TestNewStackAvoidsOldConnections(t *testing.T) {
	m := newMachine(t)
	old := m.start(t, nil)
	from, to := netip.MustParseAddrPort("198.51.100.7:5000"), netip.MustParseAddrPort("10.0.16.3:80")
	var conns []*stackConn
	dial := func(a *testAgent) {
		c, err := a.proxy.live.Load().ip.dialTCP(t.Context(), from, to)
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, c)
	}
	dial(old)
	next := m.start(t, old)
	dial(next)
	from = netip.MustParseAddrPort("198.51.100.7:5001")
	dial(old) // for a client that it had accepted before
	dial(next)
	for _, c := range conns {
		if _, err := roundTrip(c, 10); err != nil {
			t.Errorf("%s: %v", c.LocalAddr(), err)
		}
		_ = c.Close()
	}
}
