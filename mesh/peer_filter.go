package mesh

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.zx2c4.com/wireguard/tun"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/mesh/device"
)

// A peerFilter is the Device as WireGuard sees it. It drops packets that would only wait in WireGuard: those for
// addresses of no peer, and those for peers without a session, except for a few that cause a handshake.
//
// It also keeps track of which peers are up (peer_liveness.go).
type peerFilter struct {
	tun.Device
	routes atomic.Pointer[routes]
	down   atomic.Int64 // how many peers are not alive
	// wanted receives a value when a session may be due (capacity 1).
	wanted chan struct{}

	sent    atomic.Uint64 // datagrams
	dropped atomic.Uint64
	// keyChangeEnd is when the current key rotation, this node's or a peer's, ends at the latest, in Unix nanoseconds.
	keyChangeEnd atomic.Int64

	mu    sync.Mutex
	peers map[PublicKey]*peerState
	// keySetAt is when this node got its key: it cannot send in older sessions.
	keySetAt  time.Time
	updatedAt time.Time // when update was called last
}

// routes finds the peer of an address. It is immutable.
type routes struct {
	hosts    map[netip.Addr]*peerState
	prefixes []route
}

type route struct {
	netip.Prefix
	peer *peerState
}

func newPeerFilter(dev tun.Device) *peerFilter {
	f := &peerFilter{Device: dev, wanted: make(chan struct{}, 1), peers: make(map[PublicKey]*peerState)}
	f.routes.Store(&routes{})
	return f
}

// setPeers replaces the peers. A new one is down until its first handshake.
func (f *peerFilter) setPeers(peers map[PublicKey]Peer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := &routes{hosts: make(map[netip.Addr]*peerState)}
	all := make(map[PublicKey]*peerState, len(peers))
	for k, config := range peers {
		p := f.peers[k]
		if p == nil {
			p = &peerState{key: k, added: time.Now()}
			p.stageable.Store(f.maxStaged())
			wakeup.Send(f.wanted)
		}
		if !p.endpoint.IsValid() {
			p.endpoint = config.Endpoint
		}
		p.node, p.hasAddrs = config.Node, len(config.AllowedIPs) > 0
		all[k] = p
		for _, ip := range config.AllowedIPs {
			if ip.IsSingleIP() {
				r.hosts[ip.Addr()] = p
			} else {
				r.prefixes = append(r.prefixes, route{ip.Masked(), p})
			}
		}
	}
	f.peers = all
	f.routes.Store(r)
	f.countUnreachable()
}

// endpoint returns the endpoint of an address's peer, as far as it is known.
func (f *peerFilter) endpoint(a netip.Addr) netip.AddrPort {
	p := f.routes.Load().lookup(a)
	if p == nil {
		return netip.AddrPort{}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return netip.AddrPortFrom(p.endpoint.Addr().Unmap(), p.endpoint.Port())
}

// reachable reports whether the peer of an address answers.
func (f *peerFilter) reachable(a netip.Addr) bool {
	p := f.routes.Load().lookup(a)
	return p != nil && p.answers()
}

// lookup returns the peer of an address, or nil.
func (r *routes) lookup(a netip.Addr) *peerState {
	if p := r.hosts[a]; p != nil {
		return p
	}
	var best *route
	for i := range r.prefixes {
		if p := &r.prefixes[i]; p.Contains(a) && (best == nil || p.Bits() > best.Bits()) {
			best = p
		}
	}
	if best == nil {
		return nil
	}
	return best.peer
}

// Read reads the Device. A packet that is dropped gets size 0, which WireGuard skips.
func (f *peerFilter) Read(bufs [][]byte, sizes []int, offset int) (int, error) {
	n, err := f.Device.Read(bufs, sizes, offset)
	f.filter(bufs[:n], sizes, offset)
	return n, err
}

// filter drops packets by giving them size 0.
func (f *peerFilter) filter(bufs [][]byte, sizes []int, offset int) {
	routes := f.routes.Load()
	var last netip.Addr
	var peer *peerState
	for i := range bufs {
		a := address(bufs[i][offset:offset+sizes[i]], 16, 24)
		if a != last {
			peer, last = routes.lookup(a), a
		}
		switch {
		case peer != nil && peer.up.Load():
			if !peer.sentTo.Load() {
				peer.sentTo.Store(true)
			}
		default:
			if peer != nil {
				peer.lastWanted.Store(time.Now().UnixNano())
				wakeup.Send(f.wanted)
				if peer.stageable.Add(-1) >= 0 {
					continue
				}
			}
			sizes[i] = 0
			f.dropped.Add(1)
		}
	}
}

// Write passes a peer's packets on. They prove that the peer has a session.
func (f *peerFilter) Write(bufs [][]byte, offset int) (int, error) {
	if f.down.Load() > 0 && len(bufs) > 0 {
		if p := f.routes.Load().lookup(address(bufs[0][offset:], 12, 8)); p != nil {
			p.setUp()
		}
	}
	return f.Device.Write(bufs, offset)
}

// address reads an address at its offset in an IPv4 or IPv6 packet.
func address(ip []byte, at4, at6 int) netip.Addr {
	switch {
	case len(ip) >= 20 && ip[0]>>4 == 4:
		return netip.AddrFrom4([4]byte(ip[at4:]))
	case len(ip) >= 40 && ip[0]>>4 == 6:
		return netip.AddrFrom16([16]byte(ip[at6:]))
	}
	return netip.Addr{}
}

// A pusher is a Device that does not have to be read. Its own goroutines send their packets by calling the function
// that was passed to Push.
type pusher interface {
	Push(send func(n int, from interface {
		Fill(bufs [][]byte, sizes []int, offset int) int
	}))
}

// filteredSource is a source of packets behind the filter.
type filteredSource struct {
	*peerFilter
	device.Source
}

// Fill implements device.Source.
func (s *filteredSource) Fill(bufs [][]byte, sizes []int, offset int) int {
	n := s.Source.Fill(bufs, sizes, offset)
	s.filter(bufs[:n], sizes, offset)
	return n
}

// push makes the Device, if it is a pusher, send its packets straight to dev. nil turns that off.
func (f *peerFilter) push(dev *device.Device) {
	p, ok := f.Device.(pusher)
	if !ok {
		return
	}
	if dev == nil {
		p.Push(nil)
		return
	}
	pool := sync.Pool{New: func() any { return &filteredSource{peerFilter: f} }}
	p.Push(func(n int, from interface {
		Fill(bufs [][]byte, sizes []int, offset int) int
	}) {
		s := pool.Get().(*filteredSource)
		s.Source = from
		dev.Send(n, s)
		s.Source = nil
		pool.Put(s)
	})
}
