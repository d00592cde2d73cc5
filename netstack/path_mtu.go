package netstack

import (
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

const (
	// minPath is the packet size, in bytes of IP, that every path between nodes carries. Smaller packets need no check.
	minPath = 512
	// maxPath is the largest packet size that is tried: what jumbo frames carry.
	maxPath = 8940

	// largePacket is the size from which on packets may be too large for a path. While there are such packets, the path
	// is checked each pathInterval.
	largePacket  = 1200
	pathInterval = 500 * time.Millisecond
	// pathMisses is how many rounds in a row only the small probe must have been answered before smaller sizes are
	// tried.
	pathMisses = 2
	// After larger packets have failed, they are tried again after a pause that starts at one interval and doubles up
	// to pathRest. pathIdle is the number of intervals without large packets after which a path is forgotten: a day.
	pathRest, pathIdle = 60, 2 * 24 * 60 * 60
)

// pathSizes are the sizes that are tried if the size that the host knows does not arrive: what fits into frames of 1500
// bytes, and into those inside one or more other tunnels. WireGuard pads packets to a multiple of 16, but not beyond
// DefaultMTU.
var pathSizes = []int{DefaultMTU, 1392, 1360, 1312, 1200, 1024, minPath}

// A path is the connection to another node through the mesh. Its MTU is the largest packet that arrives. See
// path_probe.go for how that is found out.
type path struct {
	mtu  atomic.Int32
	busy atomic.Bool // there was a large packet since the last check

	// Guarded by paths.mu.
	round     uint32 // number of the last probes
	answered  int    // size of the largest probe of the round that was answered
	probed    bool   // the round has probes
	searching bool   // the round has several sizes
	misses    int
	rest      int // intervals until larger packets are tried
	pause     int // the last initial value of rest
	idle      int
}

// paths has the paths to all nodes that recently got large packets.
type paths struct {
	f      *fabric
	byNode atomic.Pointer[map[netip.Addr]*path] // copied on write, under mu
	mu     sync.Mutex
}

func newPaths(f *fabric) *paths {
	s := &paths{f: f}
	s.byNode.Store(&map[netip.Addr]*path{})
	return s
}

// to returns the path to a node.
func (s *paths) to(node netip.Addr) *path {
	if p := (*s.byNode.Load())[node]; p != nil {
		return p
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old := *s.byNode.Load()
	if p := old[node]; p != nil {
		return p
	}
	next := maps.Clone(old)
	p := &path{}
	p.mtu.Store(int32(min(s.hostMTU(node), s.f.mtu)))
	next[node] = p
	s.byNode.Store(&next)
	return p
}

// forget removes the paths that are not used.
func (s *paths) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	idle := func(_ netip.Addr, p *path) bool { return p.idle > pathIdle }
	next := maps.Clone(*s.byNode.Load())
	maps.DeleteFunc(next, idle)
	if len(next) < len(*s.byNode.Load()) {
		s.byNode.Store(&next)
	}
}

// setPathMTU sets how large the parts of a packet may be on the path to a node. TCP segments are always cut, with new
// headers. Other packets that are too large are fragmented if their sender allows that. If not, setPathMTU returns
// false.
func (f *fabric) setPathMTU(node netip.Addr, p *pkt, h *packet.Info) bool {
	p.mtu, p.fragment = 0, false
	n := len(p.IP)
	if n <= minPath {
		return true
	}
	w := f.paths.to(node)
	if n > largePacket && !w.busy.Load() {
		w.busy.Store(true)
	}
	mtu := int(w.mtu.Load())
	p.mtu = uint16(mtu)
	if h.Proto == unix.IPPROTO_TCP && !h.Frag {
		return true
	}
	if p.Vnet.GSO() == unix.VIRTIO_NET_HDR_GSO_UDP_L4 {
		n = h.L4 + header.UDPMinimumSize + int(p.Vnet.GSOSize)
	}
	if h.V6 {
		return n <= max(mtu, header.IPv6MinimumMTU)
	}
	if n <= mtu {
		return true
	}
	p.fragment = !packet.DontFragment(p.IP)
	return p.fragment
}

// setOwnPathMTU is setPathMTU for a packet of this node's stack. It is always fragmented if it is too large.
func (f *fabric) setOwnPathMTU(node netip.Addr, p *pkt) {
	h := packet.Info{V6: true, L4: header.IPv6MinimumSize, Proto: p.IP[6]}
	if p.IP[0]>>4 == 4 {
		h = packet.Info{L4: int(p.IP[0]&0x0f) * 4, Proto: p.IP[9], Frag: p.IP[6]&0x3f != 0 || p.IP[7] != 0}
	}
	if !f.setPathMTU(node, p, &h) {
		p.fragment = !h.V6
	}
}

// sendFragments sends a packet to the mesh in fragments. It cuts a super-packet of datagrams into these first.
func (f *fabric) sendFragments(p *pkt) {
	send := func(p *packet.Packet) { f.mesh.push(&pkt{Packet: p.Take()}) }
	mtu := int(p.mtu)
	if p.Vnet.GSO() == unix.VIRTIO_NET_HDR_GSO_NONE {
		p.FinishChecksum()
		if !packet.Fragment(p.IP, mtu, send) {
			f.drop(dropNoBuffer)
		}
		return
	}
	var s packet.Splitter
	if !s.Begin(p.Take(), packet.MaxSize) {
		f.drop(dropMalformed)
		return
	}
	chunk := chunks.Get().(*[]byte)
	defer chunks.Put(chunk)
	for s.More() {
		if !packet.Fragment((*chunk)[:s.Next(*chunk)], mtu, send) {
			f.drop(dropNoBuffer)
		}
	}
}
