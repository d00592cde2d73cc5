package netstack

import (
	"encoding/binary"
	"math"
	"net/netip"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/gate"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

const (
	flowShards = 256
	// maxFlows bounds the flows of the node, maxLinkFlows those of one link.
	maxFlows     = 131072
	maxLinkFlows = 65536
	// evictScan bounds the flows of a full shard that are compared to make room.
	evictScan = 32
)

// Seconds without a packet after which a flow is forgotten.
const (
	idleNew         = 60           // the backend has not answered
	idleEstablished = 24 * 60 * 60 // TCP connections may have no packets for long
	idleHalfClosed  = 60 * 60      // one FIN
	idleClosed      = 10           // both FINs, or a RST
	idleDead        = 120          // the backend is gone, and the client may not know yet
	idleUDP         = 300          // the same as udpStreamTimeout for published ports
)

// Bits of flow.state.
const (
	flowEstablished = 1 << iota // the backend answered, or the flow was restored
	flowClientFIN
	flowServerFIN
	flowRST
	flowDead // the backend is gone
	flowGone // out of the table
)

// flowKey identifies one direction of a flow. IPv4 addresses use the first four bytes. It has no padding, so that a map
// can hash it as one piece of memory.
type flowKey struct {
	src, dst     [16]byte
	sport, dport uint16
	proto        uint16 // unix.IPPROTO_*, plus 0x100 for IPv6
}

func keyOf(ip []byte, h *packet.Info) flowKey {
	k := flowKey{sport: h.SrcPort, dport: h.DstPort, proto: uint16(h.Proto)}
	if h.V6 {
		copy(k.src[:], ip[8:24])
		copy(k.dst[:], ip[24:40])
		k.proto |= 0x100
		return k
	}
	copy(k.src[:], ip[12:16])
	copy(k.dst[:], ip[16:20])
	return k
}

func newFlowKey(udp bool, src, dst netip.AddrPort) flowKey {
	k := flowKey{
		src:   addrKey(src.Addr()),
		dst:   addrKey(dst.Addr()),
		sport: src.Port(),
		dport: dst.Port(),
		proto: unix.IPPROTO_TCP,
	}
	if udp {
		k.proto = unix.IPPROTO_UDP
	}
	if dst.Addr().Is6() {
		k.proto |= 0x100
	}
	return k
}

func addrKey(a netip.Addr) (k [16]byte) {
	copy(k[:], a.AsSlice())
	return k
}

func (k *flowKey) v6() bool { return k.proto&0x100 != 0 }

func (k *flowKey) tcp() bool { return k.proto&0xff == unix.IPPROTO_TCP }

func (k *flowKey) srcAddr() netip.Addr { return k.addr(&k.src) }

func (k *flowKey) dstAddr() netip.Addr { return k.addr(&k.dst) }

func (k *flowKey) addr(a *[16]byte) netip.Addr {
	if k.v6() {
		return netip.AddrFrom16(*a)
	}
	return netip.AddrFrom4([4]byte(a[:4]))
}

func (k *flowKey) reverse() flowKey {
	return flowKey{src: k.dst, dst: k.src, sport: k.dport, dport: k.sport, proto: k.proto}
}

// hash returns the same value in every process, because it also chooses the backend.
func (k *flowKey) hash() uint64 {
	h := uint64(k.sport)<<32 | uint64(k.dport)<<16 | uint64(k.proto)
	for i := 0; i < 16; i += 8 {
		h = mix(h ^ binary.LittleEndian.Uint64(k.src[i:]))
		h = mix(h ^ binary.LittleEndian.Uint64(k.dst[i:]))
	}
	return h
}

// mix is the finalizer of splitmix64.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// A flow is a connection of a local task to a VIP. Its keys never change.
type flow struct {
	fwd flowKey // client → VIP, as the client sends
	rev flowKey // backend → client, as the backend sends; backend → VIP when it is the client itself
	// backend is the address of rev.src.
	backend netip.Addr
	link    *Link // the client's
	// gate counts the flow while it is in the table. It may be nil.
	gate *gate.Gate
	// hairpin is true if the client is its own backend. Then it sees the VIP as its peer in both roles.
	hairpin     bool
	state       atomic.Uint32
	last        atomic.Int64                // time of the last packet, on flowTable.clock
	firstPacket atomic.Pointer[firstPacket] // until the backend answers
	// clientNext and serverNext are the next sequence numbers of both sides, for a reset.
	clientNext, serverNext atomic.Uint32
}

func (w *flow) set(bit uint32) { w.state.Or(bit) }

func (w *flow) is(bit uint32) bool { return w.state.Load()&bit != 0 }

// closed reports whether a SYN may start a new connection in w's place.
func (w *flow) closed() bool {
	s := w.state.Load()
	return s&(flowRST|flowDead|flowGone) != 0 || s&(flowClientFIN|flowServerFIN) == flowClientFIN|flowServerFIN
}

// idle returns the seconds without a packet after which w is forgotten.
func (w *flow) idle() int64 {
	s := w.state.Load()
	switch {
	case !w.fwd.tcp():
		return idleUDP
	case s&flowDead != 0:
		return idleDead
	case w.closed():
		return idleClosed
	case s&(flowClientFIN|flowServerFIN) != 0:
		return idleHalfClosed
	case s&flowEstablished != 0:
		return idleEstablished
	}
	return idleNew
}

// flowTable has the flows of all links. Each flow is in it under both of its keys.
type flowTable struct {
	clock  atomic.Int64 // seconds
	count  atomic.Int64
	shards [flowShards]flowShard
	isDown func(backend netip.Addr) bool // it is on a node that does not answer
	// gateOf returns the gate between a client and a VIP, or nil.
	gateOf func(k *flowKey) *gate.Gate
}

type flowShard struct {
	mu    sync.Mutex
	flows map[flowKey]*flow
}

func newFlowTable(isDown func(backend netip.Addr) bool) *flowTable {
	t := &flowTable{isDown: isDown, gateOf: func(*flowKey) *gate.Gate { return nil }}
	for i := range t.shards {
		t.shards[i].flows = make(map[flowKey]*flow)
	}
	return t
}

func (t *flowTable) shard(k *flowKey) *flowShard { return &t.shards[k.hash()%flowShards] }

// lookup finds the flow of a packet, and whether the client sent it.
func (t *flowTable) lookup(k *flowKey) (w *flow, forward bool) {
	s := t.shard(k)
	s.mu.Lock()
	w = s.flows[*k]
	s.mu.Unlock()
	if w == nil {
		return nil, false
	}
	return w, w.fwd == *k
}

// add puts w into the table. It returns false if one of its keys is taken, or there is no room.
func (t *flowTable) add(w *flow) bool {
	if w.link.flows.Load() >= maxLinkFlows || t.count.Load() >= maxFlows {
		if !t.evict(t.shard(&w.fwd), w.link) {
			return false
		}
	}
	w.last.Store(t.clock.Load())
	w.gate.Enter(nil)
	if !t.shard(&w.rev).put(w.rev, w) {
		w.gate.Leave()
		return false
	}
	if !t.shard(&w.fwd).put(w.fwd, w) {
		t.shard(&w.rev).drop(w.rev, w)
		if w.state.Or(flowGone)&flowGone == 0 { // or it was found by its other key, and removed
			w.gate.Leave()
		}
		return false
	}
	t.count.Add(1)
	w.link.flows.Add(1)
	return true
}

func (s *flowShard) put(k flowKey, w *flow) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.flows[k]; old != nil {
		return false
	}
	s.flows[k] = w
	return true
}

func (s *flowShard) drop(k flowKey, w *flow) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.flows[k] == w {
		delete(s.flows, k)
	}
}

// remove removes w. It may be called more than once.
func (t *flowTable) remove(w *flow) {
	if w.state.Or(flowGone)&flowGone != 0 {
		return
	}
	t.shard(&w.rev).drop(w.rev, w)
	t.shard(&w.fwd).drop(w.fwd, w)
	t.count.Add(-1)
	w.link.flows.Add(-1)
	w.gate.Leave()
}

// evict makes room in the shard of a full table for a flow of link l.
func (t *flowTable) evict(s *flowShard, l *Link) bool {
	now, mine := t.clock.Load(), l.flows.Load()
	var victim *flow
	best := int64(math.MaxInt64)
	s.mu.Lock()
	n := 0
	for _, w := range s.flows {
		if rank, ok := w.yields(l, mine, w.last.Load()+w.idle()-now); ok && rank < best {
			victim, best = w, rank
		}
		n++
		if n == evictScan {
			break
		}
	}
	s.mu.Unlock()
	if victim == nil {
		return false
	}
	t.remove(victim)
	return true
}

// yields reports whether w, which expires in left seconds, may be removed for a flow of link l, which has mine flows.
// The flow with the lowest rank is removed.
//
// A link evicts only its own flows, or those of a link that has at least as many, so no link can push out all others.
// If another link has more than twice as many flows as l, its flows go first, even established connections.
func (w *flow) yields(l *Link, mine, left int64) (rank int64, ok bool) {
	theirs := w.link.flows.Load()
	switch {
	case mine >= maxLinkFlows:
		return left, w.link == l && left < idleHalfClosed
	case theirs > 2*mine:
		return left, true
	}
	return left + idleEstablished, left < idleHalfClosed && (w.link == l || theirs >= mine)
}

// each calls fn for each flow, without holding a lock.
func (t *flowTable) each(fn func(*flow)) {
	var buf []*flow
	for i := range t.shards {
		buf = t.shards[i].snapshot(buf[:0])
		for _, w := range buf {
			fn(w)
		}
	}
}

// snapshot appends the flows whose forward key is in the shard to buf.
func (s *flowShard) snapshot(buf []*flow) []*flow {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, w := range s.flows {
		if w.fwd == k {
			buf = append(buf, w)
		}
	}
	return buf
}

// age sets the clock, and removes the expired flows of one shard in sixteen.
func (t *flowTable) age(now int64) {
	t.clock.Store(now)
	var buf []*flow
	for i := int(now % 16); i < flowShards; i += 16 {
		buf = t.shards[i].snapshot(buf[:0])
		for _, w := range buf {
			if now-w.last.Load() > w.idle() {
				t.remove(w)
			}
		}
	}
}
