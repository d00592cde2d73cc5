package netstack

import (
	"bytes"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/budget"
)

func (t *udpFlows[K, F]) count() int { return int(t.places.Load()) }

func (t *udpFlows[K, F]) resize(size int) {
	t.roomMu.Lock()
	defer t.roomMu.Unlock()
	t.size = size
}

// namedFlow belongs to the client that the first letter of its name stands for. Capital letters are clients of a second
// service.
type namedFlow struct {
	name  string
	timer udpTimer
}

func (f *namedFlow) entry() (string, budget.Claim, *udpTimer) {
	service := "lower"
	if f.name[0] >= 'A' && f.name[0] <= 'Z' {
		service = "upper"
	}
	return f.name, udpClaim(service, netip.AddrFrom4([4]byte{203, 0, 113, f.name[0]})), &f.timer
}
func (f *namedFlow) close() {}

func TestUDPEviction(t *testing.T) {
	for _, tc := range []struct{ name, flows, evicted string }{ // from the oldest on; "!" marks a stream
		{"one owner fills the table", "a1 a2 a3 a4 a5 a6 a7 a8", ""},
		{"the oldest goes", "a1 b1 c1 d1 e1 f1 g1 h1 h2", "a1"},
		{"a stream outlasts queries", "a1! b1 c1 d1 e1 f1 g1 h1 i1", "b1"},
		{"a surplus goes first", "a1 b1 c1 d1 e1 f1! f2! f3! g1", "f1!"},
		{"but not a share", "a1 b1 c1 d1 e1 f1 f2 f3 g1 h1", "a1 f1"},
		{"the larger service gives way", "A1 B1 a1 b1 c1 d1 e1 f1 g1 h1", "a1 b1"},
		{"whoever needs the room", "A1 a1 b1 c1 d1 e1 f1 g1 B1", "a1"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			table := newUDPFlows[string, *namedFlow](budget.ForMemory(0), 2, 8)
			var evicted []string
			counted := 0
			table.removed = func(f *namedFlow) { evicted = append(evicted, f.name) }
			table.evicted = func(n int) { counted += n }
			for i, name := range strings.Fields(tc.flows) {
				f := &namedFlow{name: name}
				f.timer.last.Store(int64(i))
				if strings.HasSuffix(name, "!") {
					f.timer.turns.Store(streamTurns)
				}
				if _, owner, _ := f.entry(); !table.acquire(owner) {
					t.Fatalf("no room for %s", name)
				}
				table.put(f)
			}
			slices.Sort(evicted)
			if got := strings.Join(evicted, " "); got != tc.evicted || counted != len(evicted) {
				t.Errorf("evicted %q and counted %d, want %q", got, counted, tc.evicted)
			}
		})
	}
}

// A service whose connections use up its share still gets new flows, at the expense of its old ones.
func TestUDPFlowsReplaceThoseOfTheirService(t *testing.T) {
	b := budget.New(32 << 20)
	table := newUDPFlows[string, *namedFlow](b, clientUDPShare, math.MaxInt)
	add := func(name string) {
		f := &namedFlow{name: name}
		f.timer.original()
		if _, claim, _ := f.entry(); !table.acquire(claim) {
			t.Fatalf("no room for %s", name)
		}
		table.put(f)
	}
	add("A1")
	b.Charge(budget.Claim{Service: "lower", Bytes: b.Size()*7/8 - 4*minEvictable*udpFlowCost})
	for i := range 8 * minEvictable {
		add(fmt.Sprintf("%c%d", 'a'+i%26, i))
	}
	if table.find("A1") == nil || b.Total(budget.UDPFlows) == 0 {
		t.Errorf("the other service has the flow %v, and %d were counted", table.find("A1"), b.Total(budget.UDPFlows))
	}
}

// The flows of a task's closed UDP sockets do not keep it from connecting.
func TestIdleUDPFlowsMakeRoomForConnections(t *testing.T) {
	n, task, _, _ := egressWorld(t)
	r, b := n.proxy.live.Load(), n.proxy.budget
	b.SetAside(b.FreeFiles() - 4*minEvictable)
	for port := uint16(1); b.Lack(r.egress.claimOf(task.addr, udpFlowCost)) == ""; port++ {
		r.egress.udp.of(netip.AddrPortFrom(task.addr, port)).timer.reply()
	}
	for range minEvictable {
		c, err := task.dial(t.Context(), "203.0.113.9:80")
		if err != nil {
			t.Fatal(err)
		}
		defer c.abort()
	}
}

// A client whose connections use up its share cannot end the flows of others.
func TestGreedyClientEvictsNoOthers(t *testing.T) {
	b := budget.New(32 << 20)
	table := newUDPFlows[string, *namedFlow](b, clientUDPShare, math.MaxInt)
	for i := range 2 * minEvictable {
		f := &namedFlow{name: fmt.Sprint("a", i)}
		_, claim, _ := f.entry()
		table.acquire(claim)
		table.put(f)
	}
	_, greedy, _ := (&namedFlow{name: "z"}).entry()
	for b.Lack(greedy) == "" {
		b.Charge(greedy)
	}
	if table.acquire(greedy) || table.count() != 2*minEvictable {
		t.Errorf("the table has %d flows", table.count())
	}
}

// Each scan of a full table makes room for many flows, even if the new flows' owners already have some.
func TestUDPTableIsRarelyScanned(t *testing.T) {
	const size, flows = 800, 8000
	table := newUDPFlows[string, *namedFlow](budget.ForMemory(0), size/16, size)
	scans := 0
	table.evicted = func(int) { scans++ }
	for i := range flows {
		f := &namedFlow{name: fmt.Sprintf("%c%d", i%100, i)}
		_, owner, _ := f.entry()
		table.acquire(owner)
		table.put(f)
	}
	if want := (flows - size) / (size / 8); scans != want {
		t.Errorf("%d scans, want %d", scans, want)
	}
}

// Answers to a flow that has ended must not reach the flow that comes next.
func TestPortsOfEndedFlowsAreHeld(t *testing.T) {
	const flows = 1500 // random ports would repeat more than 20 times
	n, task, _, _ := egressWorld(t)
	r := n.proxy.live.Load()
	stillActive := time.Now().Add(time.Hour).UnixNano() // however slow the test is
	seenAsStandIn := netip.MustParseAddrPort("[2001:db8::7]:5555")
	toTask := func(t *testing.T) *stackPacketConn {
		c, err := r.publish.openTaskUDP(seenAsStandIn, netip.AddrPortFrom(task.addr, 80))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	for name, openAndEnd := range map[string]func(*testing.T) uint16{
		"published": func(t *testing.T) uint16 {
			f := &udpFlow{conn: toTask(t)}
			f.timer.last.Store(stillActive)
			f.close()
			return f.conn.tuple.Local.Port()
		},
		"peer": func(t *testing.T) uint16 {
			f := &peerFlow{conn: toTask(t)}
			f.timer.last.Store(stillActive)
			f.close()
			return f.conn.tuple.Local.Port()
		},
		"egress": func(t *testing.T) uint16 {
			m := r.egress.udp.of(netip.AddrPortFrom(task.addr, 4000))
			if m == nil {
				t.Fatal("no mapping")
			}
			m.timer.last.Store(stillActive)
			r.egress.udp.end(m)
			return portOf(m.out)
		},
	} {
		t.Run(name, func(t *testing.T) {
			ports := map[uint16]bool{}
			for range flows {
				ports[openAndEnd(t)] = true
			}
			if len(ports) != flows {
				t.Errorf("%d flows had %d ports", flows, len(ports))
			}
		})
	}
}

func TestHeldPortsBecomeFree(t *testing.T) {
	var held heldPorts[uint16]
	var idle, active udpTimer
	idle.last.Store(time.Now().Add(-2 * answerTime).UnixNano())
	active.last.Store(time.Now().Add(time.Hour).UnixNano())
	held.hold(1, &idle)
	held.hold(2, &active)
	held.expire(time.Now())
	if held.has(1) || !held.has(2) {
		t.Errorf("held: %v, want only port 2", held.until)
	}
	held.expire(time.Now().Add(2 * time.Hour))
	if len(held.until) != 0 {
		t.Errorf("still held: %v", held.until)
	}
}

// Each datagram of a burst is either read or counted, and the count does not hide a datagram's destination.
func TestOverflowsAreCounted(t *testing.T) {
	c, err := net.ListenUDP("udp", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	at := c.LocalAddr().(*net.UDPAddr).AddrPort()
	s, dropped := &udpSocket{UDPConn: c, v6: at.Addr().Is6(), any: true}, 0
	s.prepareForBursts(func(n uint32) { dropped += int(n) })
	if err := s.wantDestination(); err != nil {
		t.Fatal(err)
	}
	_ = s.SetReadDeadline(time.Now().Add(time.Minute))
	client, sent := dialUDPPort(t, loopback, at.Port()), 0
	send := func(size int) {
		sent++
		if _, err := client.Write(bytes.Repeat([]byte{byte(sent)}, size)); err != nil {
			t.Fatal(err)
		}
	}
	_ = s.SetReadBuffer(8 << 10)
	const burst = 100
	for range burst {
		send(1000)
	}
	for read := 1; ; read++ {
		chunk, _, _, local, err := s.receive()
		if err != nil || local != addr(loopback) {
			t.Fatalf("a datagram to %s: %v", local, err)
		}
		number := int((*chunk)[0])
		chunks.Put(chunk)
		if number <= burst {
			send(1) // the kernel reports its drops with the next datagram that fits
			continue
		}
		if dropped == 0 || read+dropped != number {
			t.Errorf("of %d datagrams, %d were read and %v counted", number, read, dropped)
		}
		return
	}
}
