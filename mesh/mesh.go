package mesh

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/meshswarm/meshswarm/mesh/device"
	"github.com/meshswarm/meshswarm/mesh/relay"
)

// Config is what a Mesh needs.
type Config struct {
	Key Key
	// Listen is the UDP address to receive at and send from. An unspecified address means all addresses of both
	// families; port 0 any port.
	Listen netip.AddrPort
	// DataPath, if set, is the only address of this machine that is advertised to peers, even if Listen means all.
	DataPath netip.Addr
	// Device is read and written by the mesh. Run closes it at its end.
	Device tun.Device
	Logger *slog.Logger
	// Registry gets the metrics; nil for none.
	Registry prometheus.Registerer
	Offloads Offloads
	// Sockets provides the UDP sockets; nil opens new ones.
	Sockets Sockets
	// Bind replaces the UDP sockets (see meshtest); nil for UDP on Listen.
	Bind conn.Bind
	// Relays pass datagrams to peers that UDP does not reach; nil for none.
	Relays *relay.Client
	// KeepTime is called with the time of the latest handshake, every few seconds at most; it may be nil. KeptTime is
	// its last argument in an earlier process. With them, peers accept this node at once after a restart with a slow
	// clock.
	KeepTime func(time.Time)
	KeptTime time.Time
}

// Peer is another node.
type Peer struct {
	Key PublicKey
	// Node is the ID by which relays know the peer. If it is empty, no relay is used for the peer.
	Node string
	// Next, when set, is the key that the peer is about to use (SetKey there). The peer is accepted with both.
	Next PublicKey
	// Endpoint is where the peer listens. If it sends from another address, packets for it go there.
	Endpoint netip.AddrPort
	// AllowedIPs are the peer's addresses in the mesh: packets to them go to the peer, and the peer may send from them.
	// Those of different peers must not overlap.
	AllowedIPs []netip.Prefix

	standby bool // it is the next key of another peer, and not used yet
}

// PeerStatus is WireGuard's status of a peer.
type PeerStatus struct {
	Key PublicKey
	// Endpoint is the peer's address on the direct path; it is not valid if a relay is used.
	Endpoint netip.AddrPort
	// Relay is the ID of the node whose relay is used; empty on the direct path.
	Relay string
	// RTT is the round trip on that path; zero if it is unknown.
	RTT time.Duration
	// Silent is set if the peer has not answered on any path for some seconds.
	Silent bool
	// Avoided is how much longer a relay is used because the direct path has failed or has lost too many packets.
	Avoided time.Duration
	// NAT is the kind of NAT that the peer reports being behind.
	NAT NAT
	// LastHandshake is zero if there was none yet.
	LastHandshake    time.Time
	RxBytes, TxBytes uint64
}

// ErrClosed is the error of calls after Run has ended.
var ErrClosed = errors.New("mesh is closed")

// Mesh is a node's encrypted network to its peers.
type Mesh struct {
	cfg       Config
	filter    *peerFilter
	ready     chan struct{}
	live      atomic.Pointer[device.Device] // dev, for callers that must not wait for mu
	listening atomic.Uint32                 // the port
	// nextKeyUsed receives the next key of a peer that uses it for the first time.
	nextKeyUsed chan PublicKey

	mu         sync.Mutex
	configured map[PublicKey]Peer // by SetPeers
	peers      map[PublicKey]Peer // as configured in the device: a peer with a next key has two entries
	paths      map[PublicKey]*paths
	pathNet    *pathNet
	// switched are the next keys that their nodes use already.
	switched map[PublicKey]bool
	dev      *device.Device // while Run runs
	closed   bool
}

// New checks cfg. It opens nothing.
func New(cfg Config) (*Mesh, error) {
	if cfg.Key == (Key{}) {
		return nil, errors.New("mesh: no private key")
	}
	if cfg.Device == nil {
		return nil, errors.New("mesh: no device")
	}
	if cfg.Bind == nil && !cfg.Listen.Addr().IsValid() {
		return nil, errors.New("mesh: no address to listen on")
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.Logger = cfg.Logger.With("component", "mesh")
	m := &Mesh{
		cfg:         cfg,
		ready:       make(chan struct{}),
		nextKeyUsed: make(chan PublicKey, 64),
		peers:       make(map[PublicKey]Peer),
		paths:       make(map[PublicKey]*paths),
	}
	m.filter = newPeerFilter(cfg.Device)
	if m.cfg.Bind == nil {
		udp := newBind(cfg.Listen, cfg.Offloads, cfg.Logger)
		udp.sockets = cfg.Sockets
		m.cfg.Bind = udp
	}
	if cfg.Relays != nil {
		m.cfg.Bind = &relayBind{Bind: m.cfg.Bind, relays: cfg.Relays}
	}
	m.pathNet = &pathNet{
		bind:   m.cfg.Bind,
		relays: cfg.Relays,
		sent:   &m.filter.sent,
		log:    cfg.Logger,
		own:    &ownAddrs{only: cmp.Or(cfg.DataPath, cfg.Listen.Addr()), port: m.port},
		began:  time.Now(),
		size:   m.packetSize,

		stirred: make(chan struct{}, 1),
	}
	registerMetrics(m, cfg.Registry)
	return m, nil
}

// Ready is closed when the mesh listens.
func (m *Mesh) Ready() <-chan struct{} { return m.ready }

// Run opens the mesh and keeps it open until ctx ends, when it returns nil, or its device fails. It can run once.
func (m *Mesh) Run(ctx context.Context) error {
	dev := device.NewDevice(m.filter, m.cfg.Bind, m.logger())
	clock := newHandshakeClock(time.Now, m.cfg.KeptTime)
	dev.Timestamp = clock.stamp
	dev.OnStandby = func(key wg.NoisePublicKey) {
		select {
		case m.nextKeyUsed <- PublicKey(key):
		default: // the peer sends its initiation again
		}
	}
	defer m.close(dev)
	if err := m.open(dev); err != nil {
		return err
	}
	close(m.ready)
	parent := ctx // when it ends, the Device may close before the goroutines notice
	g, ctx := errgroup.WithContext(ctx)
	if m.cfg.KeepTime != nil {
		g.Go(func() error { clock.keep(ctx, m.cfg.KeepTime); return nil })
	}
	g.Go(func() error {
		select {
		case <-ctx.Done():
			return nil
		case <-dev.Wait():
			if parent.Err() != nil {
				return nil
			}
			return errors.New("mesh: the device was closed")
		}
	})
	g.Go(func() error { return m.monitor(ctx) })
	return g.Wait()
}

// open configures the device and brings it up.
func (m *Mesh) open(dev *device.Device) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.dev != nil || m.closed {
		return errors.New("mesh: Run was called twice")
	}
	if err := dev.SetPrivateKey(wg.NoisePrivateKey(m.cfg.Key)); err != nil {
		return fmt.Errorf("configure WireGuard: %w", err)
	}
	if err := m.configure(dev, nil, m.peers); err != nil {
		return err
	}
	if err := dev.Up(); err != nil {
		return fmt.Errorf("listen for WireGuard on UDP %s: %w", m.cfg.Listen, err)
	}
	m.dev = dev
	m.listening.Store(uint32(dev.Port()))
	m.live.Store(dev)
	m.filter.push(dev)
	return nil
}

func (m *Mesh) close(dev *device.Device) {
	m.filter.push(nil)
	m.live.Store(nil)
	dev.Close()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.dev == dev || m.dev == nil {
		m.dev, m.closed = nil, true
	}
}

// SetPeers replaces all peers. Only differences are applied: unchanged peers keep their sessions. Before Run, the peers
// are stored for it.
func (m *Mesh) SetPeers(peers []Peer) error {
	want := make(map[PublicKey]Peer, len(peers))
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return ErrClosed
	}
	self := m.cfg.Key.Public()
	for _, p := range peers {
		if _, dup := want[p.Key]; dup {
			return fmt.Errorf("mesh: two peers have the key %s", p.Key)
		}
		if p.Key == self {
			return fmt.Errorf("mesh: peer %s is this node itself", p.Endpoint)
		}
		want[p.Key] = p
	}
	for _, p := range peers {
		if p.Next == (PublicKey{}) {
			continue
		}
		if _, dup := want[p.Next]; dup || p.Next == self {
			return fmt.Errorf("mesh: two peers have the key %s", p.Next)
		}
	}
	m.configured = want
	return m.apply(m.withNextKeys(want))
}

// apply gives these peers to the device and the filter. The caller holds mu.
func (m *Mesh) apply(want map[PublicKey]Peer) error {
	if m.dev != nil {
		if err := m.configure(m.dev, m.peers, want); err != nil {
			return err
		}
	}
	m.peers = want
	m.filter.setPeers(want)
	return nil
}

// configure gives the device the peers that differ. The caller holds mu.
func (m *Mesh) configure(dev *device.Device, have, want map[PublicKey]Peer) error {
	for key := range have {
		if _, ok := want[key]; !ok {
			dev.RemovePeer(wg.NoisePublicKey(key))
			delete(m.paths, key)
		}
	}
	for _, key := range addressedFirst(want) {
		p := want[key]
		old, known := have[key]
		peerPaths := m.paths[key]
		if peerPaths == nil {
			peerPaths = &paths{net: m.pathNet, node: p.Node}
			m.paths[key] = peerPaths
		}
		if p.Endpoint != old.Endpoint || !known {
			if err := peerPaths.configure(p.Endpoint); err != nil {
				return fmt.Errorf("the endpoint of peer %s: %w", key, err)
			}
		}
		if known && p.standby == old.standby && slices.Equal(p.AllowedIPs, old.AllowedIPs) {
			continue
		}
		peerPaths.addressed.Store(len(p.AllowedIPs) > 0)
		c := device.PeerConfig{
			Route: peerPaths, AllowedIPs: p.AllowedIPs, Standby: p.standby, Keepalive: peerPaths.keepalive(),
		}
		if err := dev.SetPeer(wg.NoisePublicKey(key), c); err != nil {
			return err
		}
		peerPaths.peer.Store(dev.LookupPeer(wg.NoisePublicKey(key)))
	}
	return nil
}

// addressedFirst returns the keys of the peers, beginning with those that have addresses. In that order, an address
// moves to a node's next key in one step. If the old key gave it up first, packets would be dropped in between.
func addressedFirst(peers map[PublicKey]Peer) []PublicKey {
	var with, without []PublicKey
	for key, p := range peers {
		if len(p.AllowedIPs) > 0 {
			with = append(with, key)
		} else {
			without = append(without, key)
		}
	}
	return append(with, without...)
}

// Peers returns the status of all peers, in no order.
func (m *Mesh) Peers() []PeerStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.dev == nil {
		return nil
	}
	all := m.dev.Peers()
	out := make([]PeerStatus, 0, len(all))
	for _, p := range all {
		s := PeerStatus{
			Key: PublicKey(p.Key), LastHandshake: p.LastHandshake, RxBytes: p.RxBytes, TxBytes: p.TxBytes,
		}
		if peerPaths := m.paths[s.Key]; peerPaths != nil {
			peerPaths.describe(&s)
		}
		out = append(out, s)
	}
	return out
}

// Reachable reports whether the peer of an address answers at the moment. It is fast enough for every packet.
func (m *Mesh) Reachable(a netip.Addr) bool { return m.filter.reachable(a) }

// Distance returns the round trip to the peer of an address, without the time in queues; zero while it is unknown.
func (m *Mesh) Distance(a netip.Addr) time.Duration {
	p := m.filter.routes.Load().lookup(a)
	if p == nil {
		return 0
	}
	m.mu.Lock()
	peerPaths := m.paths[p.key]
	m.mu.Unlock()
	if peerPaths == nil {
		return 0
	}
	return peerPaths.distance()
}

// Unreached returns the IDs of the peers that no path has reached for some time, sorted.
func (m *Mesh) Unreached() []string { return m.filter.unreached() }

// NAT returns the kind of NAT that this node is behind, judging by the addresses at which its peers see it.
func (m *Mesh) NAT() NAT { return m.pathNet.own.nat() }

// port returns the port that the mesh listens on, 0 before it does.
func (m *Mesh) port() uint16 { return uint16(m.listening.Load()) }

// eachPeer calls f for the peers that the device has.
func (m *Mesh) eachPeer(peers []PublicKey, f func(PublicKey, *device.Peer)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.dev == nil {
		return
	}
	for _, key := range peers {
		if peer := m.dev.LookupPeer(wg.NoisePublicKey(key)); peer != nil {
			f(key, peer)
		}
	}
}

// logger passes WireGuard's log on, all of it at debug level: its errors are about single packets, and there are
// thousands of them when a network is down.
func (m *Mesh) logger() *wg.Logger {
	logf := func(format string, args ...any) {
		if m.cfg.Logger.Enabled(context.Background(), slog.LevelDebug) {
			m.cfg.Logger.Debug(fmt.Sprintf(format, args...))
		}
	}
	return &wg.Logger{Verbosef: logf, Errorf: logf}
}
