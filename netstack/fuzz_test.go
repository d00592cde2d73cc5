package netstack

import (
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// FuzzFabric: no packet leaves its network, and none passes with another's source. Each task of node 1 sends the
// packet, and then it comes from the mesh.
//
//test:tags fuzzed
func FuzzFabric(f *testing.F) {
	plain := make([]byte, packet.VnetLen)
	for _, p := range netstacktest.Seeds() {
		f.Add(p, plain)
		f.Add(p, []byte{1, 0, 0, 0, 0, 0, 20, 0, 16, 0})
	}
	for _, from := range []string{"10.0.16.2", "10.0.17.2", "10.0.18.2", "10.0.0.2", "10.0.16.4", "10.0.0.4", node2} {
		for _, to := range []string{
			"10.0.16.1", "10.0.16.3", "10.0.16.4", vip4, "10.0.17.2", "10.0.17.9", "10.0.17.50", "10.0.0.3", "10.0.0.4",
			"10.0.0.50", node1, "203.0.113.9",
		} {
			f.Add(netstacktest.Datagram(from+":4000", to+":53", nil), plain)
		}
	}
	f.Fuzz(func(t *testing.T, ip, hdr []byte) {
		if len(hdr) < packet.VnetLen || len(ip) > packet.MaxSize {
			return
		}
		w := newWatchedFabric(t)
		// Flows to the VIP are open, so that the packet can be an answer or an error.
		w.send(w.tasks[0], netstacktest.Segment("10.0.16.2:4000", vip4+":53", 1, 0, packet.SYN, nil), plain)
		w.send(w.tasks[0], netstacktest.Datagram("[fd00:16::2]:4000", atVIP(vip6, 53), nil), plain)
		if got := w.outputs(); len(got) != 2 {
			t.Fatalf("two packets to a VIP became %v", got)
		}
		var src netip.Addr
		if _, _, ok := packet.Parse(ip); ok {
			src = packet.Src(ip)
		}
		for _, task := range w.tasks {
			w.send(task, ip, hdr)
			for _, o := range w.outputs() {
				if !slices.Contains(task.cfg.Addrs, src) || !w.allowedFromTask(w.networkOf(src), o) {
					t.Errorf("task %s sent from %s, and %+v came out", task.cfg.TaskID, src, o)
				}
			}
		}
		_, _ = w.mesh.Write([][]byte{append(make([]byte, wireOffset), ip...)}, wireOffset)
		for _, o := range w.outputs() {
			if !w.allowedFromMesh(src, o) {
				t.Errorf("the mesh brought a packet from %s, and %+v came out", src, o)
			}
		}
	})
}

// watchedFabric is the fabric of node 1 with a task in each network. It does not run: the test carries each packet, and
// then collects all that came out.
type watchedFabric struct {
	*fabric
	given *Tables
	tasks []watchedTask
	out   []fabricOutput
}

type watchedTask struct {
	*Link
	end int // the task's end of the device
}

// fabricOutput is a packet that left the fabric.
type fabricOutput struct {
	To       string // "mesh", "stack", or the network of a task
	Src, Dst string
}

func newWatchedFabric(t *testing.T) *watchedFabric {
	w := &watchedFabric{given: vipTables(on(3), on(10))}
	w.given.Self, w.given.MeshSubnet = addr(node1), netip.MustParsePrefix("100.127.0.0/16")
	tabs := compile(w.given)
	w.fabric = newFabric(Config{MTU: DefaultMTU, Logger: slog.New(slog.DiscardHandler)},
		func() *tables { return tabs }, w)
	w.retries.Store(maxRetries) // a retry has a goroutine of its own
	t.Cleanup(w.closeAll)
	w.mesh.Push(sending(func(batch [][]byte) {
		for _, b := range batch {
			w.record("mesh", b[wireOffset:])
		}
	}))
	for _, own := range [][]string{
		{"10.0.16.2", "fd00:16::2"}, {"10.0.16.3", "fd00:16::3"}, {"10.0.17.2"}, {"10.0.18.2"}, {"10.0.0.2"},
		{"10.0.0.3"},
	} {
		ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(ends[1]) })
		l, err := w.attach(LinkConfig{
			TaskID: own[0], NetworkID: w.networkOf(addr(own[0])).ID, Addrs: addrs(own...), Kind: TUN,
			File: os.NewFile(uintptr(ends[0]), "tun"),
		})
		if err != nil {
			t.Fatal(err)
		}
		w.tasks = append(w.tasks, watchedTask{l, ends[1]})
	}
	return w
}

func (w *watchedFabric) send(from watchedTask, ip, hdr []byte) {
	first, _ := packet.Copy(ip)
	p := pkt{Packet: first}
	defer p.Release()
	p.Vnet.Decode(hdr)
	w.fromLink(from.Link, &p)
	from.rest()
}

func (w *watchedFabric) inject(pkts []packet.Packet) {
	for i := range pkts {
		w.record("stack", pkts[i].IP)
	}
}

func (w *watchedFabric) record(to string, ip []byte) {
	w.out = append(w.out, fabricOutput{to, packet.Src(ip).String(), packet.Dst(ip).String()})
}

// outputs returns the packets since the last call.
func (w *watchedFabric) outputs() (out []fabricOutput) {
	var head [packet.VnetLen + 40]byte
	for _, task := range w.tasks {
		for n, _ := unix.Read(task.end, head[:]); n > 0; n, _ = unix.Read(task.end, head[:]) {
			w.record(task.cfg.NetworkID, head[packet.VnetLen:n])
		}
	}
	out, w.out = w.out, nil
	return out
}

// networkOf returns the network with the address in a subnet, or nil. It does not rely on the compiled tables.
func (w *watchedFabric) networkOf(a netip.Addr) *Network {
	for i, n := range w.given.Networks {
		if slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Contains(a) }) {
			return &w.given.Networks[i]
		}
	}
	return nil
}

// stays reports whether a packet is one between members of the network. The ingress network has no such packets.
func (w *watchedFabric) stays(n *Network, o fabricOutput) bool {
	return n != nil && !n.Ingress && w.networkOf(addr(o.Src)) == n && w.networkOf(addr(o.Dst)) == n
}

func (w *watchedFabric) allowedFromTask(n *Network, o fabricOutput) bool {
	src, dst := addr(o.Src), addr(o.Dst)
	switch o.To {
	case "stack":
		in := w.networkOf(dst)
		outside := in != n && (in == nil || !slices.Contains(in.Gateways, dst)) && dst != w.given.Self &&
			dst.IsGlobalUnicast()
		return slices.Contains(n.Gateways, dst) || (outside && !n.Internal)
	case "mesh":
		return w.stays(n, o) && slices.Contains(n.Endpoints, Endpoint{dst, addr(node2)})
	}
	return o.To == n.ID && (w.stays(n, o) || slices.Contains(n.Gateways, src))
}

func (w *watchedFabric) allowedFromMesh(src netip.Addr, o fabricOutput) bool {
	fromNode := w.given.MeshSubnet.Contains(src) && src != w.given.Self
	switch o.To {
	case "stack":
		return fromNode && o.Dst == node1
	case "mesh": // the answer to a probe
		return fromNode && o.Src == node1 && addr(o.Dst) == src
	}
	n := w.networkOf(src)
	return w.stays(n, o) && o.To == n.ID && slices.Contains(n.Endpoints, Endpoint{src, addr(node2)})
}

// TestCorpora makes sure that what the fuzzers found stays in the repository.
func TestCorpora(t *testing.T) {
	for _, name := range []string{"FuzzFabric", "FuzzPeerRequest", "FuzzPeerDatagram", "FuzzIsOutside"} {
		if e, err := os.ReadDir("testdata/fuzz/" + name); err != nil || len(e) == 0 {
			t.Errorf("no corpus of %s: %v", name, err)
		}
	}
}
