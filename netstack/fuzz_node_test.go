package netstack

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

var tapeSeeds = flag.Int("tapes", 0, "runs of TestAnyPackets; 0: 150, in make test-long 5,000")

// FuzzNode: no packets from tasks or other nodes end a node, or keep it from serving. The input is a tape, so that most
// packets are valid enough to get past the fabric, and into gVisor's connections.
//
//test:tags fuzzed
func FuzzNode(f *testing.F) {
	for seed := range uint64(20) {
		f.Add(randomTape(seed)[:256])
	}

	outside := newFakeEgress(f)
	f.Fuzz(func(t *testing.T, input []byte) { playTape(t, outside, input) })
}

// TestAnyPackets is FuzzNode with seeded tapes. After a panic, -v shows the seed.
func TestAnyPackets(t *testing.T) {
	outside := newFakeEgress(t)
	for i := range uint64(cmp.Or(*tapeSeeds, skiptest.Rounds(150, 5000))) {
		seed := *lossFirst + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) { playTape(t, outside, randomTape(seed)) })
	}
}

func randomTape(seed uint64) []byte {
	r := rand.New(rand.NewPCG(seed, seed))
	b := make([]byte, 4<<10)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// maxSteps keeps a tape below the node's limits of connections, so that it must accept each one.
const maxSteps = 48

// playTape lets the neighbors of a new node do what the tape says. Afterwards each must get a new connection.
func playTape(t *testing.T, outside Egress, input []byte) {
	n := newFuzzedNode(t, outside)
	tape := netstacktest.NewTape(input)

	// A neighbor takes several steps in a row, so that they build on each other.
	from := n.neighbors[0]
	for step := 0; step < maxSteps && !tape.Ended(); step++ {
		if tape.OneIn(4) {
			from = netstacktest.Choose(tape, n.neighbors...)
		}
		n.step(tape, from)
	}

	for _, from := range n.neighbors {
		n.connect(from, from.addrs[0], netip.AddrPortFrom(from.home, from.homePort))
	}
}

// fuzzedNode is a whole Netstack, whose stack has a clock of its own. Its sockets reach only the test's servers.
type fuzzedNode struct {
	*wholeNode
	t         *testing.T
	clock     netstacktest.Clock
	neighbors []*neighbor
	port      uint16 // the source port of the last connect
	dials     sync.WaitGroup
}

// A neighbor is a task or another node.
type neighbor struct {
	addrs []netip.Addr
	// The node always serves it at home and homePort.
	home     netip.Addr
	homePort uint16
	// send returns when the fabric has handled the packets.
	send func(...netstacktest.Frame)

	mu       sync.Mutex
	received [][]byte
}

// refusingEgress refuses one address.
type refusingEgress struct {
	Egress
	refused netip.AddrPort
}

func (e refusingEgress) DialContext(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	if to == e.refused {
		return nil, syscall.ECONNREFUSED
	}
	return e.Egress.DialContext(ctx, network, to)
}

func newFuzzedNode(t *testing.T, outside Egress) *fuzzedNode {
	resolver := netip.MustParseAddrPort(loopback + ":1")
	stack, err := New(Config{Egress: refusingEgress{outside, resolver}, Resolvers: []netip.AddrPort{resolver}})
	if err != nil {
		t.Fatal(err)
	}
	n := &fuzzedNode{wholeNode: &wholeNode{Netstack: stack, self: addr(node1)}, t: t, port: 20000}
	n.proxy.clock = &n.clock

	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("run: %v", err)
		}
		n.dials.Wait()
	})
	<-n.proxy.begun
	n.proxy.live.Load().egress.pings.open = func(netip.Addr) (net.Conn, error) { return nil, syscall.EACCES }

	tables := vipTables(on(3), on(10))
	published := Port{Port: 53, Target: 53, At: addrs("192.0.2.1"), Backends: []PortBackend{{Addr: addr("10.0.0.2")}}}
	for _, published.Protocol = range []string{"tcp", "udp"} {
		tables.Ports = append(tables.Ports, published)
	}
	n.set(tables)

	fixed := Swaps{{Own: addr("10.0.17.2"), Fixed: addr("10.0.17.50")}}
	for _, task := range []LinkConfig{
		{Kind: TUN, NetworkID: "a", Addrs: addrs("10.0.16.2", "fd00:16::2")},
		{Kind: Packet, NetworkID: "a", Addrs: addrs("10.0.16.3", "fd00:16::3"), MAC: []byte{2, 0, 0, 0, 0, 9}},
		{Kind: TUN, NetworkID: "b", Addrs: addrs("10.0.17.2"), Swaps: fixed},
		{Kind: TUN, NetworkID: "in", Addrs: addrs("10.0.18.2")},
		{Kind: TUN, NetworkID: "ing", Addrs: addrs("10.0.0.2"), Internal: func() bool { return true }},
	} {
		n.addTask(task)
	}
	n.addNode(node2, node2, "10.0.16.10", "fd00:16::10")
	return n
}

func (n *fuzzedNode) addTask(cfg LinkConfig) {
	cfg.TaskID = cfg.Addrs[0].String()
	var dev *netstacktest.Device
	var err error
	if cfg.Kind == TUN {
		cfg.File, dev, err = netstacktest.NewTUN()
	} else {
		cfg.File, dev, err = netstacktest.NewPacket(cfg.MAC)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	if _, err := n.Attach(cfg); err != nil {
		n.t.Fatal(err)
	}

	task := &neighbor{home: gatewayFor(n.tabs.Load(), cfg.Addrs[0]), homePort: 53}
	for _, a := range cfg.Addrs {
		task.addrs = append(task.addrs, cfg.Swaps.Addr(a))
	}
	n.neighbors = append(n.neighbors, task)

	// The link's packets are handled in order, so the answer to a ping shows that those before it are done.
	ping := netstacktest.Ping(task.addrs[0].String(), task.home.String())
	answered := make(chan struct{}, 1)
	var reader sync.WaitGroup
	reader.Go(func() {
		for _, ip, err := dev.Receive(0); err == nil; _, ip, err = dev.Receive(0) {
			const data = header.IPv4MinimumSize + header.ICMPv4MinimumSize
			if len(ip) != len(ping) || !slices.Equal(ip[data:], ping[data:]) {
				task.receive(ip)
			} else if len(answered) == 0 {
				answered <- struct{}{}
			}
		}
	})
	n.t.Cleanup(func() {
		_ = dev.Close()
		reader.Wait()
	})

	task.send = func(frames ...netstacktest.Frame) {
		for _, f := range frames {
			if err := dev.Send(f.Header, f.IP); err != nil {
				n.t.Fatal(err)
			}
		}
		n.repeatUntil(answered, "the gateway answers a ping", func() { _ = dev.Send(netstacktest.Header{}, ping) })
	}
}

// repeatUntil repeats send, whose answer may be lost in a full device.
func (n *fuzzedNode) repeatUntil(done <-chan struct{}, what string, send func()) {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		send()
		select {
		case <-done:
			return
		case <-time.After(time.Second):
		}
	}
	n.t.Fatalf("waited in vain until %s", what)
}

func (n *fuzzedNode) addNode(own ...string) {
	node := &neighbor{addrs: addrs(own...), home: n.self, homePort: peerPort}
	n.neighbors = append(n.neighbors, node)

	n.fabric.mesh.Push(sending(func(batch [][]byte) {
		for _, b := range batch {
			node.receive(slices.Clone(b[wireOffset:]))
		}
	}))

	node.send = func(frames ...netstacktest.Frame) {
		for part := range slices.Chunk(frames, meshBatch) {
			var batch [][]byte
			for _, f := range part {
				batch = append(batch, append(make([]byte, wireOffset), f.IP...))
			}
			if _, err := n.Device().Write(batch, wireOffset); err != nil {
				n.t.Fatal(err)
			}
		}
	}
}

func (b *neighbor) receive(ip []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.received = append(b.received, ip)
}

// last returns the latest packet with a transport header that the neighbor has received and that matches, or nil.
func (b *neighbor) last(matches func(*packet.Info) bool) (ip []byte, h packet.Info) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, ip := range slices.Backward(b.received) {
		if ip, h, ok := packet.Parse(ip); ok && !h.Later && matches(&h) {
			return ip, h
		}
	}
	return nil, h
}

// step does the next thing on the tape.
func (n *fuzzedNode) step(tape *netstacktest.Tape, from *neighbor) {
	src := netstacktest.Choose(tape, from.addrs...)
	segment, h := from.last(func(h *packet.Info) bool { return h.Proto == unix.IPPROTO_TCP })
	latest, _ := from.last(func(*packet.Info) bool { return true })

	switch action := tape.Below(16); {
	case action < 2:
		n.connect(from, src, from.server(tape, src))
	case action < 8 && segment != nil:
		from.send(tape.Wrap(tape.Answer(segment, segment[h.L4:], fuzzedPayloads))...)
	case action < 10 && latest != nil:
		from.send(tape.Wrap(tape.ErrorAbout(latest))...)
	case action == 10:
		n.dial(src)
	case action == 11:
		n.advance(netstacktest.Choose(tape, 20*time.Millisecond, time.Second, 70*time.Second))
	default:
		from.send(tape.Wrap(tape.Message(src, from.destination(tape, src), fuzzedPayloads))...)
	}

	// gVisor handles TCP in other goroutines.
	ip := n.proxy.live.Load().ip
	ip.Pause()
	ip.Resume()
}

// destination returns an address of the version of src, most often one of the node.
func (b *neighbor) destination(tape *netstacktest.Tape, src netip.Addr) netip.Addr {
	if src.Is6() {
		return addr(netstacktest.Choose(tape, "fd00:16::1", "fd00:16::1", "2001:db8::9", "2001:db8::9", vip6,
			"fd00:16::3", "fd00:16::10", "ff02::1", "::ffff:203.0.113.9", "64:ff9b::203.0.113.9"))
	}
	home := b.home.String()
	return addr(netstacktest.Choose(tape, home, home, home, "203.0.113.9", "203.0.113.9", "203.0.113.66", vip4,
		"10.0.16.3", "10.0.16.10", "10.0.16.255", "127.0.0.11", node1))
}

// server returns a place where the node answers a SYN from src, or the zero AddrPort.
func (b *neighbor) server(tape *netstacktest.Tape, src netip.Addr) netip.AddrPort {
	home := netip.AddrPortFrom(b.home, b.homePort)
	switch src.String() {
	case "10.0.16.2", "10.0.16.3":
		return netstacktest.Choose(tape, home, netip.MustParseAddrPort("203.0.113.9:80"))
	case "fd00:16::2", "fd00:16::3":
		return netip.MustParseAddrPort(netstacktest.Choose(tape, "[fd00:16::1]:53", "[2001:db8::9]:80"))
	case b.addrs[0].String():
		return home
	}
	return netip.AddrPort{}
}

// connect opens a connection, on which later steps can send.
func (n *fuzzedNode) connect(from *neighbor, src netip.Addr, to netip.AddrPort) {
	if !to.IsValid() {
		return
	}
	n.port++
	own := netip.AddrPortFrom(src, n.port)

	from.send(netstacktest.Frame{IP: netstacktest.SYN(own, to)})
	var answer []byte
	var h packet.Info
	polltest.Until(n.t, fmt.Sprintf("%s answers a SYN of %s", to, own), func() bool {
		answer, h = from.last(func(h *packet.Info) bool { return h.Flags&packet.SYN != 0 && h.DstPort == n.port })
		return answer != nil
	})

	from.send(netstacktest.Frame{IP: netstacktest.Acknowledgement(answer, answer[h.L4:])})
}

// dial makes the stack connect to a neighbor, as for a client of a published port, and send until that fails.
func (n *fuzzedNode) dial(to netip.Addr) {
	r := n.proxy.live.Load()
	from := cmp.Or(gatewayFor(n.tabs.Load(), to), n.self)
	n.dials.Go(func() {
		c, err := r.ip.dialTCP(r.ctx, netip.AddrPortFrom(from, 0), netip.AddrPortFrom(to, 80))
		if err != nil {
			return
		}
		defer c.abort()
		if from == n.self {
			c.followPath()
		}
		_, _ = c.Write(lossData)
	})
}

// advance runs the stack's timers: retransmissions, probes, and the end of reassembly.
func (n *fuzzedNode) advance(d time.Duration) {
	over := false
	n.clock.AfterFunc(d, func() { over = true })
	for !over {
		n.clock.Step()
	}
}

// fuzzedPayloads are what the node's servers expect.
var fuzzedPayloads = func() [][]byte {
	query := []byte("\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x03web\x00\x00\x01\x00\x01")
	task := netip.MustParseAddrPort("10.0.0.2:53")
	payloads := [][]byte{query, append([]byte{0, byte(len(query))}, query...)}

	for _, client := range []string{"198.51.100.7:5000", "[2001:db8::7]:5000"} {
		client := netip.MustParseAddrPort(client)
		payloads = append(payloads, peerRequest{task: task, client: client}.append(nil))
		for _, kind := range []byte{udpToTask, udpToTask | udpTail, udpToTask | udpBody, udpToClient} {
			payloads = append(payloads, peerDatagram{kind: kind, flow: 1, task: task, client: client}.append(nil))
		}
	}
	return payloads
}()
