package netstack

import (
	"net/netip"
	"testing"

	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// serverVIP is the VIP of task 2 in sourceTables.
const serverVIP = "10.0.16.101"

// sourceTables is vipTables with backends that are the sources of their VIPs. Task 2 has a VIP, too.
func sourceTables(backends ...Backend) *Tables {
	t := vipTables(backends...)
	a := &t.Networks[0]
	for i, v := range a.VIPs {
		for _, b := range v.Backends {
			a.VIPs[i].Sources = append(a.VIPs[i].Sources, b.Addr)
		}
	}
	a.VIPs = append(a.VIPs, VIP{Addr: addr(serverVIP), Backends: []Backend{on(2)}})
	return t
}

// passes sends a TCP segment, and checks with which addresses it arrives.
func passes(from, to *testTaskLink, flags uint8, src, dst, wantSrc, wantDst string) {
	from.t.Helper()
	from.send(netstacktest.Segment(src, dst, 100, 500, flags, nil))
	_, got := to.recv()
	wantTuple(from.t, got, wantSrc, wantDst)
}

func TestConnectionsComeFromTheVIP(t *testing.T) {
	for _, tt := range []struct {
		name, vip string
		last      int
		dialed    string
	}{
		{"same node", vip4, 3, at(vip4, 2, 80)},
		{"same node, to a VIP", vip4, 3, atVIP(serverVIP, 80)},
		{"other node", vip4, 10, at(vip4, 2, 80)},
		{"other node, to a VIP", vip4, 10, atVIP(serverVIP, 80)},
		{"IPv6", vip6, 10, at(vip6, 2, 80)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n1, n2 := newFabricNode(t, node1), newFabricNode(t, node2)
			join(t, n1, n2)
			server := n1.task("s", "a", TUN, nil, "10.0.16.2", "fd00:16::2")
			client := n1.task("c3", "a", Packet, nil, "10.0.16.3", "fd00:16::3")
			if tt.last == 10 {
				client = n2.task("c10", "a", TUN, nil, "10.0.16.10", "fd00:16::10")
			}
			n1.set(sourceTables(on(tt.last)))
			n2.set(sourceTables(on(tt.last)))
			own, seen, s := at(tt.vip, tt.last, 4000), atVIP(tt.vip, 4000), at(tt.vip, 2, 80)
			for range 2 { // the second connection uses the ports of the first
				passes(client, server, packet.SYN, own, tt.dialed, seen, s)
				passes(client, server, packet.SYN, own, tt.dialed, seen, s)
				passes(server, client, packet.SYN|packet.ACK, s, seen, tt.dialed, own)
				passes(client, server, packet.FIN|packet.ACK, own, tt.dialed, seen, s)
				passes(server, client, packet.FIN|packet.ACK, s, seen, tt.dialed, own)
			}
		})
	}
}

func TestSourceKeepsItsOwnAddressOtherwise(t *testing.T) {
	n := newFabricNode(t, node1)
	n.set(sourceTables(on(3)))
	other, source := n.task("o", "a", TUN, nil, "10.0.16.2"), n.task("s", "a", TUN, nil, "10.0.16.3")
	o, s := at(vip4, 2, 4000), at(vip4, 3, 80)
	passes(other, source, packet.SYN, o, s, o, s)
	passes(source, other, packet.SYN|packet.ACK, s, o, s, o)
	source.send(netstacktest.Datagram(s, o, []byte("x")))
	_, got := other.recv()
	wantTuple(t, got, s, o)
}

func TestSourcesChange(t *testing.T) {
	n := newFabricNode(t, node1)
	server := n.task("s", "a", TUN, nil, "10.0.16.2")
	old, next := n.task("c3", "a", TUN, nil, "10.0.16.3"), n.task("c4", "a", TUN, nil, "10.0.16.4")
	s, seen := at(vip4, 2, 80), atVIP(vip4, 4000)

	// A task may connect before it serves.
	early := sourceTables()
	early.Networks[0].VIPs[0].Sources = []netip.Addr{on(3).Addr}
	n.set(early)
	passes(old, server, packet.SYN, at(vip4, 3, 4000), s, seen, s)

	// During an update, each task gets its own replies. If their ports collide, the second one keeps its address.
	n.set(sourceTables(on(3), on(4)))
	passes(next, server, packet.SYN, at(vip4, 4, 4001), s, atVIP(vip4, 4001), s)
	passes(next, server, packet.SYN, at(vip4, 4, 4000), s, at(vip4, 4, 4000), s)
	passes(server, old, packet.ACK, s, seen, s, at(vip4, 3, 4000))
	passes(server, next, packet.ACK, s, atVIP(vip4, 4001), s, at(vip4, 4, 4001))

	// The server learns that the old task is gone, and the successor can use its port.
	n.set(sourceTables(on(4)))
	_, got := server.recv()
	wantTuple(t, got, seen, s)
	passes(next, server, packet.SYN, at(vip4, 4, 4000), s, seen, s)

	// With a second replica, open connections keep the VIP, and new ones come from their tasks.
	n.set(vipTables(on(3), on(4)))
	passes(next, server, packet.RST, at(vip4, 4, 4000), s, seen, s)
	passes(next, server, packet.SYN, at(vip4, 4, 4000), s, at(vip4, 4, 4000), s)
}

func TestIncomingFlowSurvivesAnAgent(t *testing.T) {
	n := newFabricNode(t, node1)
	s, seen := at(vip4, 2, 80), atVIP(vip4, 4000)
	sockets := []FlowKey{{Protocol: "tcp", Client: netip.MustParseAddrPort(s), VIP: netip.MustParseAddrPort(seen)}}
	server, client := n.task("s", "a", TUN, sockets, "10.0.16.2"), n.task("c", "a", TUN, nil, "10.0.16.3")
	n.set(sourceTables(on(3)))
	passes(client, server, packet.ACK, at(vip4, 3, 4000), s, seen, s)
}

func TestVIPLeadsToStartingTasksAsALastResort(t *testing.T) {
	n := newFabricNode(t, node1)
	client := n.task("c", "a", TUN, nil, "10.0.16.2")
	healthy, starting := n.task("s3", "a", TUN, nil, "10.0.16.3"), n.task("s4", "a", TUN, nil, "10.0.16.4")
	set := func(backends ...Backend) {
		tables := vipTables(backends...)
		tables.Networks[0].VIPs[0].Starting = []netip.Addr{on(4).Addr}
		n.set(tables)
	}
	v, first := atVIP(vip4, 80), at(vip4, 2, 4000)
	set()
	passes(client, starting, packet.SYN, first, v, first, at(vip4, 4, 80))
	passes(starting, client, packet.SYN|packet.ACK, at(vip4, 4, 80), first, v, first)
	for i, b := range []Backend{on(3), draining(3)} {
		set(b)
		for port := range 16 {
			c := at(vip4, 2, 5000+100*i+port)
			passes(client, healthy, packet.SYN, c, v, c, at(vip4, 3, 80))
		}
		passes(client, starting, packet.ACK, first, v, first, at(vip4, 4, 80))
	}
}
