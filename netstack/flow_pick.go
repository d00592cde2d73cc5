package netstack

import (
	"encoding/binary"
	"net/netip"
	"slices"
)

// pick returns the backend for the flow k by rendezvous hashing: the one with the highest score. So if a backend comes
// or goes, only its own flows move, and an agent chooses the same after a restart. skip leaves out the best choices,
// for flows whose reverse key is taken.
func pick(backends []Backend, k *flowKey, skip int) (netip.Addr, bool) {
	var best netip.Addr
	seed := k.hash()
	limit := ^uint64(0)
	for ; ; skip-- {
		var top uint64
		best = netip.Addr{}
		for i := range backends {
			a := backends[i].Addr
			if a.Is6() != k.v6() {
				continue
			}
			if s := score(seed, a); s < limit && (s > top || !best.IsValid()) {
				best, top = a, s
			}
		}
		if skip <= 0 || !best.IsValid() {
			return best, best.IsValid()
		}
		limit = top
	}
}

func score(seed uint64, a netip.Addr) uint64 {
	b := a.As16()
	return mix(mix(seed^binary.LittleEndian.Uint64(b[:])) ^ binary.LittleEndian.Uint64(b[8:]))
}

// open creates the flow with key k for the client behind link. fresh is true for the first packet of a connection.
// Otherwise the connection is older than its flow, as after a restart, so draining backends are candidates, too.
func (t *flowTable) open(link *Link, v *vip, k flowKey, fresh bool) (*flow, openResult) {
	if !fresh {
		return t.openTo(link, v.likely, k, func(*flow) {})
	}
	return t.openTo(link, t.reachable(v.serving, &k), k, func(*flow) {})
}

// reachable removes the backends on nodes that do not answer, if pick would choose such a backend and others remain. It
// must not be used for connections that are older than their flow, because just after a start no node has answered yet.
func (t *flowTable) reachable(backends []Backend, k *flowKey) []Backend {
	if a, ok := pick(backends, k, 0); !ok || !t.isDown(a) {
		return backends
	}
	left := slices.DeleteFunc(slices.Clone(backends),
		func(b Backend) bool { return b.Addr.Is6() != k.v6() || t.isDown(b.Addr) })
	if len(left) == 0 {
		return backends
	}
	return left
}

// openTo creates a flow to one of the backends. It calls prepare before others can find the flow.
func (t *flowTable) openTo(link *Link, backends []Backend, k flowKey, prepare func(*flow)) (*flow, openResult) {
	for skip := range maxPicks {
		addr, ok := pick(backends, &k, skip)
		if !ok {
			if skip == 0 {
				return nil, openNoBackend
			}
			break
		}
		w := newFlow(link, k, addr)
		w.gate = t.gateOf(&w.fwd)
		if !k.tcp() {
			w.set(flowEstablished)
		}
		prepare(w)
		if t.add(w) {
			return w, openOK
		}
	}
	return nil, openFull
}

// maxPicks bounds the backends that are tried if the reverse key of a flow is taken.
const maxPicks = 4

type openResult int

const (
	openOK openResult = iota
	openNoBackend
	openFull
)

func newFlow(link *Link, k flowKey, backend netip.Addr) *flow {
	w := &flow{fwd: k, rev: k.reverse(), backend: backend, link: link}
	w.rev.src = addrKey(backend)
	if w.rev.src == k.src {
		w.hairpin = true
		w.rev.dst = k.dst // the backend sees the VIP as its client
	}
	return w
}
