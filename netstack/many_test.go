package netstack

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// manyNetworks returns the tables of one of three nodes that have 200 networks with ten tasks and a service each, and
// all tasks.
func manyNetworks(node int) (*Tables, []manyTask) {
	t := &Tables{
		Self:       netip.AddrFrom4([4]byte{100, 127, 0, byte(node + 1)}),
		MeshSubnet: netip.MustParsePrefix("100.127.0.0/16"),
	}
	var tasks []manyTask
	for n := range 200 {
		addr := func(host int) netip.Addr { return netip.AddrFrom4([4]byte{10, 1, byte(n), byte(host)}) }
		net := Network{
			ID:       fmt.Sprint("net", n),
			Name:     fmt.Sprint("net", n),
			Subnets:  []netip.Prefix{netip.PrefixFrom(addr(0), 24)},
			Gateways: []netip.Addr{addr(1)},
			Names:    map[string][]Name{"web": {{Owner: "web", Addrs: []netip.Addr{addr(2)}}}},
			PTR:      map[netip.Addr]string{},
		}
		vip := VIP{Addr: addr(2), Service: "web"}
		for i := range 10 {
			a, on := addr(10+i), (n+i)%3
			net.Endpoints = append(net.Endpoints,
				Endpoint{Addr: a, Node: netip.AddrFrom4([4]byte{100, 127, 0, byte(on + 1)})})
			name := fmt.Sprintf("web.%d", i)
			net.Names[name], net.PTR[a] = []Name{{Owner: "web", Addrs: []netip.Addr{a}}}, name
			vip.Backends = append(vip.Backends, Backend{Addr: a})
			tasks = append(tasks, manyTask{net.ID, a, on})
		}
		net.VIPs = []VIP{vip}
		t.Networks = append(t.Networks, net)
	}
	return t, tasks
}

type manyTask struct {
	network string
	addr    netip.Addr
	node    int
}

// outsideStack counts the packets for which the stack has no address of its own, so that they leave the machine.
type outsideStack struct {
	tables  *tables
	packets uint64
}

func (s *outsideStack) inject(pkts []packet.Packet) {
	if s.tables.gateways[packet.Dst(pkts[0].IP)] == nil {
		s.packets++
	}
}

// manyMemory limits the memory for the tables of 200 networks with 2,000 tasks.
const manyMemory = 8 << 20

// Of 200 networks with ten tasks each on three nodes, none can reach another: each task sends to each task, VIP and
// gateway of all other networks.
//
//test:tags unraced
func TestManyNetworksStayApart(t *testing.T) {
	nodes := 3
	if testing.Short() {
		nodes = 1
	}
	for node := range nodes {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		given, tasks := manyNetworks(node)
		tabs := compile(given)
		runtime.GC()
		runtime.ReadMemStats(&after)
		kept := int64(after.HeapAlloc) - int64(before.HeapAlloc)
		t.Logf("node %d keeps %d KiB", node+1, kept>>10)
		if kept > manyMemory {
			t.Errorf("the tables take %d bytes, more than %d", kept, manyMemory)
		}

		out := &outsideStack{tables: tabs}
		f := newFabric(Config{MTU: DefaultMTU}, func() *tables { return tabs }, out)
		local := map[netip.Addr]*Link{}
		for i, task := range tasks {
			if task.node == node {
				local[task.addr] = &Link{
					cfg: LinkConfig{TaskID: fmt.Sprint(i), NetworkID: task.network, Addrs: []netip.Addr{task.addr}},
					f:   f,
				}
			}
		}
		f.local.Store(&local)
		targets := make([]manyTask, 0, len(tasks)+2*len(given.Networks))
		targets = append(targets, tasks...)
		for _, n := range given.Networks {
			targets = append(targets, manyTask{n.ID, n.VIPs[0].Addr, -1}, manyTask{n.ID, n.Gateways[0], -1})
		}
		tried := uint64(0)
		for _, from := range tasks {
			l := local[from.addr]
			if l == nil {
				continue
			}
			p := pkt{IP: synTo(from.addr, from.addr)}
			for _, to := range targets {
				if to.network == from.network {
					continue
				}
				tried++
				dst := to.addr.As4()
				copy(p.IP[16:], dst[:])
				f.fromLink(l, &p)
			}
		}
		if got := f.metrics.drops[dropIsolation].Load() + out.packets; got != tried || tried < 1_000_000 {
			t.Errorf("node %d: %d of %d packets to other networks were kept from them", node+1, got, tried)
		}
		// The same packet inside the network is sent to the other node.
		sent := 0
		f.mesh.Push(sending(func([][]byte) { sent++ }))
		for _, to := range tasks {
			from := tasks[0]
			if l := local[from.addr]; l != nil && to.network == from.network && to.node != node {
				syn, _ := packet.Copy(synTo(from.addr, to.addr))
				p := pkt{Packet: syn}
				f.fromLink(l, &p)
				p.Release()
			}
		}
		if got := f.metrics.drops[dropIsolation].Load() + out.packets; got != tried {
			t.Errorf("node %d: a network is kept apart from itself", node+1)
		}
		if (sent > 0) != (tasks[0].node == node) {
			t.Errorf("node %d: %d packets for its network's peers", node+1, sent)
		}
	}
}

// synTo returns a SYN to port 80.
func synTo(from, to netip.Addr) []byte {
	b := make([]byte, header.IPv4MinimumSize+20)
	b[0], b[8], b[9] = 0x45, 64, unix.IPPROTO_TCP
	binary.BigEndian.PutUint16(b[2:], uint16(len(b)))
	src, dst := from.As4(), to.As4()
	copy(b[12:], src[:])
	copy(b[16:], dst[:])
	binary.BigEndian.PutUint16(b[header.IPv4MinimumSize:], 40000)
	binary.BigEndian.PutUint16(b[header.IPv4MinimumSize+2:], 80)
	b[header.IPv4MinimumSize+12], b[header.IPv4MinimumSize+13] = 5<<4, 2
	return b
}
