package netstack

import (
	"bytes"
	"testing"

	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// swappedTask attaches the task with the last byte 3, whose device has the addresses of the VIPs.
func swappedTask(t *testing.T, n *fabricNode) *testTaskLink {
	t.Helper()
	k := &testTaskLink{t: t}
	cfg := LinkConfig{TaskID: "s", NetworkID: "a", Kind: TUN}
	for own, fixed := range map[string]string{"10.0.16.3": vip4, "fd00:16::3": vip6} {
		cfg.Addrs = append(cfg.Addrs, addr(own))
		cfg.Swaps = append(cfg.Swaps, Swap{Own: addr(own), Fixed: addr(fixed)})
	}

	var err error
	if cfg.File, k.Device, err = netstacktest.NewTUN(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { k.Device.Close() })
	if k.link, err = n.attach(cfg); err != nil {
		t.Fatal(err)
	}
	return k
}

func TestServerHasItsFixedAddress(t *testing.T) {
	for _, tt := range []struct {
		name, vip string
		client    int
		dialed    string
	}{
		{"same node", vip4, 2, atVIP(vip4, 80)},
		{"other node", vip4, 4, atVIP(vip4, 80)},
		{"at the task's own address", vip4, 4, at(vip4, 3, 80)},
		{"IPv6", vip6, 4, atVIP(vip6, 80)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n1, n2 := newFabricNode(t, node1), newFabricNode(t, node2)
			join(t, n1, n2)
			server := swappedTask(t, n1)
			client := n1.task("c2", "a", Packet, nil, "10.0.16.2", "fd00:16::2")
			if tt.client == 4 {
				client = n2.task("c4", "a", TUN, nil, "10.0.16.4", "fd00:16::4")
			}
			n1.set(vipTables(on(3)))
			n2.set(vipTables(on(3)))

			c, s := at(tt.vip, tt.client, 4000), atVIP(tt.vip, 80)
			passes(client, server, packet.SYN, c, tt.dialed, c, s)
			passes(server, client, packet.SYN|packet.ACK, s, c, tt.dialed, c)
		})
	}
}

// A kernel drops a packet that comes from one of its own addresses, as those of an update's other task would.
func TestFixedAddressNeverArrivesAsASource(t *testing.T) {
	n := newFabricNode(t, node1)
	n.set(sourceTables(on(2), on(3)))
	server, sibling := swappedTask(t, n), n.task("o", "a", TUN, nil, "10.0.16.2")

	from, to := at(vip4, 2, 4000), at(vip4, 3, 80)
	seen, bound := at(vip4, 3, 4000), atVIP(vip4, 80)
	passes(sibling, server, packet.SYN, from, to, seen, bound)
	passes(server, sibling, packet.SYN|packet.ACK, bound, seen, to, from)
}

func TestSwapChangesTheQuoteOfAnError(t *testing.T) {
	n := newFabricNode(t, node1)
	n.set(vipTables(on(3)))
	server, client := swappedTask(t, n), n.task("c", "a", TUN, nil, "10.0.16.2")

	from, to := at(vip4, 2, 4000), at(vip4, 3, 53)
	sent := netstacktest.Datagram(from, to, []byte("query"))
	client.send(sent)
	_, arrived := server.recv()
	server.send(netstacktest.PortUnreachable(atVIP(vip4, 53), from, arrived))

	want := netstacktest.PortUnreachable(to, from, sent)
	if _, got := client.recv(); !bytes.Equal(got, want) {
		t.Errorf("the client has received %x, want %x", got, want)
	}
}
