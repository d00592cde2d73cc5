package netstack

import (
	"net/netip"
	"runtime"
	"slices"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// stackWire joins two stacks with the configuration of a node. They run on the test's clock, one event at a time, so
// minutes of timeouts take no time, and a run can be repeated.
type stackWire struct {
	t      *testing.T
	clock  netstacktest.Clock
	stacks [2]*ipStack
	addrs  [2]netip.AddrPort
	conns  [2]*stackConn // after connect
	// carry returns how long a segment of a stack takes, or false if it is lost. It may change the segment.
	carry func(from int, segment header.TCP) (time.Duration, bool)
}

var (
	wireIPv4 = [2]netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:1000"), netip.MustParseAddrPort("10.0.0.2:80")}
	wireIPv6 = [2]netip.AddrPort{netip.MustParseAddrPort("[fd00::1]:1000"), netip.MustParseAddrPort("[fd00::2]:80")}
)

// oneProcessor gives each new stack one goroutine, and makes waiting for it cheap. The test cannot be parallel.
func oneProcessor(t *testing.T) {
	was := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(was) })
}

// newStackWire returns a wire that loses nothing. The caller closes it.
func newStackWire(t *testing.T, addrs [2]netip.AddrPort) *stackWire {
	t.Helper()
	w := &stackWire{t: t, addrs: addrs}
	w.carry = func(int, header.TCP) (time.Duration, bool) { return time.Millisecond, true }
	for i := range w.stacks {
		link := &stackLink{out: func(pkts []packet.Packet) {
			for _, p := range pkts {
				w.send(i, p)
			}
		}}
		link.SetMTU(DefaultMTU)
		ip, err := newIPStack(&w.clock, link, budget.ForMemory(0))
		if err != nil {
			t.Fatal(err)
		}
		if err := ip.setAddrs(map[netip.Addr]struct{}{addrs[i].Addr(): {}}); err != nil {
			t.Fatal(err)
		}
		w.stacks[i] = ip
	}
	return w
}

func (w *stackWire) close() {
	for _, ip := range w.stacks {
		ip.close()
	}
}

// send cuts a super-packet into segments, as the mesh does. Those that arrive together are processed together.
func (w *stackWire) send(from int, p packet.Packet) {
	src, dst := w.addrs[from].Addr(), w.addrs[1-from].Addr()
	whole := header.TCP(p.IP[header.IPv4MinimumSize:])
	if src.Is6() {
		whole = p.IP[header.IPv6MinimumSize:]
	}
	head, data := whole[:whole.DataOffset()], whole.Payload()
	size := len(data)
	if p.Vnet.GSOSize > 0 {
		size = int(p.Vnet.GSOSize)
	}
	var batch *[][]byte
	var batchDelay time.Duration
	for at := 0; at == 0 || at < len(data); at += max(size, 1) {
		part := data[at:min(at+size, len(data))]
		ip := packet.AppendHeader(nil, src, dst, uint8(tcp.ProtocolNumber), len(head)+len(part))
		pkt := slices.Concat(ip, head, part)
		segment := header.TCP(pkt[len(ip):])
		segment.SetSequenceNumber(head.SequenceNumber() + uint32(at))
		delay, arrives := w.carry(from, segment)
		if !arrives {
			continue
		}
		if batch == nil || delay != batchDelay {
			b := new([][]byte)
			batch, batchDelay = b, delay
			w.clock.AfterFunc(delay, func() { w.deliver(1-from, *b) })
		}
		*batch = append(*batch, pkt)
	}
}

// deliver keeps the connection locked, so that the scheduler does not decide how many packets it finds at once.
func (w *stackWire) deliver(to int, pkts [][]byte) {
	if c := w.conns[to]; c != nil {
		c.ep.LockUser()
		defer c.ep.UnlockUser()
	}
	for _, ip := range pkts {
		w.stacks[to].link.Deliver(ip)
	}
}

// step runs the next event, and waits until the stacks have done what follows. It reports whether there was one.
func (w *stackWire) step() bool {
	more := w.clock.Step()
	for _, ip := range w.stacks {
		ip.Pause()
		ip.Resume()
	}
	return more
}

// run lets time pass.
func (w *stackWire) run(d time.Duration) {
	over := false
	w.clock.AfterFunc(d, func() { over = true })
	for !over {
		w.step()
	}
}

// connect returns the two ends of a connection from the first stack to the second, as between nodes.
func (w *stackWire) connect() [2]*stackConn {
	w.t.Helper()
	for _, c := range w.connectPlain() {
		c.followPath()
	}
	return w.conns
}

// connectPlain is connect with gVisor's own congestion control, which is Reno.
func (w *stackWire) connectPlain() [2]*stackConn {
	w.t.Helper()
	l, err := w.stacks[1].listenTCP(w.addrs[1])
	if err != nil {
		w.t.Fatal(err)
	}
	defer l.Close()
	wq := new(waiter.Queue)
	ep, failed := w.stacks[0].NewEndpoint(tcp.ProtocolNumber, protocolOf(w.addrs[0].Addr()), wq)
	if failed != nil {
		w.t.Fatal(failed)
	}
	setKeepalive(ep)
	if failed := ep.Bind(fullAddr(w.addrs[0])); failed != nil {
		w.t.Fatal(failed)
	}
	if _, started := ep.Connect(fullAddr(w.addrs[1])).(*tcpip.ErrConnectStarted); !started {
		w.t.Fatal("the connection did not start")
	}
	for l.ep.Readiness(waiter.ReadableEvents) == 0 {
		if !w.step() {
			w.t.Fatal("no connection")
		}
	}
	accepted, err := l.Accept()
	if err != nil {
		w.t.Fatal(err)
	}
	w.conns = [2]*stackConn{newStackConn(w.stacks[0].buffers, wq, ep), accepted.(*stackConn)}
	return w.conns
}

// senders describes the ends that have unacknowledged data.
func (w *stackWire) senders() string {
	return netstacktest.Senders(w.stacks[0].Stack) + netstacktest.Senders(w.stacks[1].Stack)
}
