package netstack

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// TestPath simulates rounds of probes on paths that carry packets up to some size. The host knows the right size, or
// another one.
func TestPath(t *testing.T) {
	const deadline = int(3 * time.Second / pathInterval)
	type phase struct {
		carries int // the largest packet that arrives; 0: there are no answers
		known   int // the MTU that the host knows
		rounds  int // within which the MTU must be right
		want    int
	}
	for name, phases := range map[string][]phase{
		"ordinary":                   {{1500, DefaultMTU, 0, DefaultMTU}},
		"narrow, and the host knows": {{1300, 1296, 1, 1296}},
		"a black hole":               {{1500, DefaultMTU, 0, DefaultMTU}, {1370, DefaultMTU, deadline, 1360}},
		"a black hole that ends": {
			{1370, DefaultMTU, deadline, 1360}, {1500, DefaultMTU, pathRest + 2, DefaultMTU},
		},
		"a very narrow one":            {{600, DefaultMTU, deadline, minPath}},
		"jumbo frames":                 {{9000, 8925, 2, 8925}},
		"jumbo frames, but in between": {{1500, 8925, 2, DefaultMTU}},
		"jumbo frames no more":         {{9000, 8925, 2, 8925}, {1500, 8925, deadline, DefaultMTU}},
		"a node without probes":        {{0, DefaultMTU, 0, DefaultMTU}},
		"the same, and jumbo frames":   {{0, 8925, 0, DefaultMTU}},
		"the node stops answering":     {{9000, 8925, 2, 8925}, {0, 8925, deadline, DefaultMTU}},
	} {
		t.Run(name, func(t *testing.T) {
			p := &path{}
			p.mtu.Store(DefaultMTU)
			for i, s := range phases {
				for round := range s.rounds + 2*pathRest {
					p.busy.Store(true)
					for _, size := range p.nextRound(s.known) {
						if size <= s.carries {
							p.answered = max(p.answered, size)
						}
					}
					if got := int(p.mtu.Load()); round >= s.rounds && got != s.want {
						t.Fatalf("phase %d, round %d: packets of %d bytes, want %d", i, round, got, s.want)
					}
				}
			}
		})
	}
	p := &path{}
	if sizes := p.nextRound(DefaultMTU); sizes != nil {
		t.Error("a path that is not used is probed")
	}
}

// One large datagram is enough to find a black hole within two seconds. Then the probes end.
func TestPathAfterOneDatagram(t *testing.T) {
	p := &path{}
	p.mtu.Store(DefaultMTU)
	p.busy.Store(true)
	for range 2 * time.Second / pathInterval {
		for _, size := range p.nextRound(DefaultMTU) {
			if size <= 1220 {
				p.answered = max(p.answered, size)
			}
		}
	}
	if got := p.mtu.Load(); got != 1200 || p.probed {
		t.Errorf("packets of %d bytes, want 1200; more probes: %v", got, p.probed)
	}
}

// From one moment on, large packets between two nodes disappear without an error. Connections continue all the same.
func TestBlackHole(t *testing.T) {
	t.Parallel()
	n1, n2 := newWholeNode(t, node1), newWholeNode(t, node2)
	tables := vipTables(on(10))
	n1.set(tables)
	n2.set(tables)
	client, server := n1.task(t, TUN, "10.0.16.2"), n2.task(t, Packet, "10.0.16.10")
	var carries atomic.Int64
	carries.Store(packet.MaxSize)
	joinWhere(t, n1, n2, func(ip []byte) bool { return len(ip) <= int(carries.Load()) })
	echo(t, server, "10.0.16.10:80")
	msg := bytes.Repeat([]byte("0123456789"), 100_000)
	for _, size := range []int64{packet.MaxSize, 1350} {
		carries.Store(size)
		for _, to := range []string{"10.0.16.10:80", atVIP(vip4, 80)} {
			if err := say(client, to, msg); err != nil {
				t.Fatalf("%s, packets of %d bytes: %v", to, size, err)
			}
		}
	}
}

// narrow sets the MTU of the path from a fabric to a node.
func (n *fabricNode) narrow(node string, size int) {
	n.pathMTU.Store(int64(size))
	n.paths.to(addr(node)).mtu.Store(int32(size))
}

// If the path carries jumbo frames, several segments of a kernel are sent in one packet, and arrive as several.
func TestJumboFrames(t *testing.T) {
	t.Parallel()
	for _, kind := range []Kind{TUN, Packet} {
		t.Run(fmt.Sprint(kind), func(t *testing.T) {
			t.Parallel()
			n1, n2 := newFabricNode(t, node1), newFabricNode(t, node2)
			join(t, n1, n2)
			for _, n := range []*fabricNode{n1, n2} {
				n.pathMTU.Store(8925)
				n.set(vipTables(on(10)))
			}
			client, server := n1.attachKernel(t, kind, "10.0.16.2"), n2.attachKernel(t, kind, "10.0.16.10")
			echoAll(t, server.listen(t, "10.0.16.10:80"))
			const size = 8 << 20
			for deadline := time.Now().Add(time.Minute); ; {
				before := n1.metrics.toMeshPackets.Load()
				exchange(t, client.dial(t, vip4+":80"), size)
				packets := n1.metrics.toMeshPackets.Load() - before
				if packets < size/DefaultMTU/2 { // including acknowledgements of the answer
					break
				}
				if t.Failed() || time.Now().After(deadline) {
					t.Fatalf("%d packets for %d bytes", packets, size)
				}
			}
			for _, n := range []*fabricNode{n1, n2} {
				if d := n.drops(); d["write"]+d["malformed"] > 0 {
					t.Errorf("drops: %v", d)
				}
			}
		})
	}
}

func TestTooLargeForAPath(t *testing.T) {
	n1, n2 := newFabricNode(t, node1), newFabricNode(t, node2)
	n1.set(twoNetworks())
	n2.set(twoNetworks())
	join(t, n1, n2)
	a2 := n1.task("a2", "a", TUN, nil, "10.0.16.2", "fd00:16::2")
	a4 := n2.task("a4", "a", TUN, nil, "10.0.16.4", "fd00:16::4")
	const mtu = 1200
	n1.narrow(node2, mtu)

	t.Run("the sender gets an error", func(t *testing.T) {
		for _, tc := range []struct {
			pkt  []byte
			want uint32
		}{
			{netstacktest.Datagram("10.0.16.2:1", "10.0.16.4:2", make([]byte, 1300)), mtu},
			{netstacktest.Datagram("[fd00:16::2]:1", "[fd00:16::4]:2", make([]byte, 1300)), header.IPv6MinimumMTU},
		} {
			a2.send(tc.pkt)
			_, got := a2.recv()
			ip, h, _ := packet.Parse(got)
			if !packet.IsICMPError(ip, &h) || binary.BigEndian.Uint32(ip[h.L4+4:]) != tc.want {
				t.Errorf("got %x, want an error that says %d", ip[h.L4:h.L4+8], tc.want)
			}
		}
	})
	t.Run("without DF it is fragmented", func(t *testing.T) {
		data := bytes.Repeat([]byte("abcdefgh"), 500)
		pkt := netstacktest.Datagram("10.0.16.2:1", "10.0.16.4:2", data)
		pkt[6] = 0
		binary.BigEndian.PutUint16(pkt[4:], 4711)
		netstacktest.Fix(pkt)
		a2.sendHdr(netstacktest.Partial(pkt), pkt)
		checkFragments(t, a4, data, mtu)
	})
	t.Run("fragments are cut again", func(t *testing.T) {
		data := bytes.Repeat([]byte("hgfedcba"), 500)
		pkt := netstacktest.Datagram("10.0.16.2:1", "10.0.16.4:2", data)
		pkt[6] = 0
		netstacktest.Fix(pkt)
		for _, piece := range netstacktest.Fragments(pkt, 1400) {
			a2.send(piece)
		}
		checkFragments(t, a4, data, mtu)
	})
	t.Run("TCP is cut as a stream", func(t *testing.T) {
		data := bytes.Repeat([]byte("stream"), 220)
		a2.send(netstacktest.Segment("10.0.16.2:1", "10.0.16.4:2", 100, 1, packet.ACK|packet.PSH, data))
		var got []byte
		for len(got) < len(data) {
			_, ip := a4.recv()
			_, h, _ := packet.Parse(ip)
			if at := int(binary.BigEndian.Uint32(ip[h.L4+4:])) - 100; at != len(got) {
				t.Fatalf("segment at %d, want %d", at, len(got))
			}
			got = append(got, ip[h.L4+header.TCPMinimumSize:]...)
		}
		if !bytes.Equal(got, data) {
			t.Error("the stream differs")
		}
	})
}

// checkFragments receives the fragments of a datagram.
func checkFragments(t *testing.T, to *testTaskLink, want []byte, mtu int) {
	t.Helper()
	got := make([]byte, header.UDPMinimumSize+len(want))
	id := -1
	for have := 0; have < len(got); {
		_, ip := to.recv()
		where, n := binary.BigEndian.Uint16(ip[6:]), len(ip)-header.IPv4MinimumSize
		at := int(where&0x1fff) * 8
		if len(ip) > mtu || at+n > len(got) || header.IPv4(ip).More() == (at+n == len(got)) {
			t.Fatalf("fragment of %d bytes at %d, flags %x", n, at, where>>13)
		}
		if this := int(binary.BigEndian.Uint16(ip[4:])); id < 0 {
			id = this
		} else if this != id {
			t.Fatalf("fragments of packets %d and %d", id, this)
		}
		copy(got[at:], ip[header.IPv4MinimumSize:])
		have += n
	}
	if !bytes.Equal(got[header.UDPMinimumSize:], want) {
		t.Error("the datagram differs")
	}
}
