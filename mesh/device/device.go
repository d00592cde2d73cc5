package device

import (
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tai64n"
	"golang.zx2c4.com/wireguard/tun"
)

// A Device carries the packets of a tun.Device to and from its peers. Its methods may be called concurrently.
type Device struct {
	// OnStandby is called with the key of a standby peer that has sent a valid initiation. It must not block.
	OnStandby func(wg.NoisePublicKey)
	// Timestamp returns the time for an initiation. It may be replaced before the device has peers.
	Timestamp func() tai64n.Timestamp

	tun   tun.Device
	bind  conn.Bind
	log   *wg.Logger
	mtu   int
	began time.Time

	identity identity
	gate     gate
	allowed  allowedIPs
	indices  indices

	pools   pools
	senders sync.Pool
	direct  int         // see directMessages
	work    chan *batch // unbuffered: only an idle worker takes a batch

	up      atomic.Bool
	port    atomic.Uint32
	closed  chan struct{}
	running sync.WaitGroup

	configuring sync.Mutex // held by Up, Close, and changes of peers

	mu    sync.RWMutex
	peers map[wg.NoisePublicKey]*Peer
}

var errClosed = errors.New("the WireGuard device is closed")

// NewDevice returns a device that does nothing until Up. It reads the MTU once, and ignores the tun.Device's events.
func NewDevice(packets tun.Device, bind conn.Bind, log *wg.Logger) *Device {
	mtu, err := packets.MTU()
	if err != nil || mtu <= 0 {
		mtu = wg.DefaultMTU
	}
	d := &Device{
		Timestamp: tai64n.Now,
		tun:       packets,
		bind:      bind,
		log:       log,
		mtu:       mtu,
		began:     time.Now(),
		gate:      gate{queue: make(chan *message, wg.QueueHandshakeSize)},
		allowed:   newAllowedIPs(),
		indices:   indices{owners: make(map[uint32]owner)},
		direct:    directMessages,
		work:      make(chan *batch),
		closed:    make(chan struct{}),
		peers:     make(map[wg.NoisePublicKey]*Peer),
	}
	d.pools.init(messageSize(mtu), d.BatchSize())
	d.senders.New = func() any { return d.newSender() }
	return d
}

// BatchSize returns how many packets the device handles at once.
func (d *Device) BatchSize() int { return max(d.tun.BatchSize(), d.bind.BatchSize()) }

// Port returns the port that the device listens on.
func (d *Device) Port() uint16 { return uint16(d.port.Load()) }

// age returns the nanoseconds since NewDevice, on the monotonic clock.
func (d *Device) age() int64 { return int64(time.Since(d.began)) }

// Up opens the bind, and starts the goroutines and the peers. Peers with a keepalive get their first handshake.
func (d *Device) Up() error {
	d.configuring.Lock()
	defer d.configuring.Unlock()
	switch {
	case d.isClosed():
		return errClosed
	case d.up.Load():
		return nil
	}

	sockets, port, err := d.bind.Open(0) // the bind chooses the port
	if err != nil {
		return fmt.Errorf("open the sockets: %w", err)
	}
	d.port.Store(uint32(port))
	d.log.Verbosef("WireGuard listens on port %d", port)

	d.up.Store(true)
	d.run(sockets)
	for _, p := range d.allPeers() {
		p.persist()
	}
	return nil
}

// run starts the goroutines that last until Close.
func (d *Device) run(sockets []conn.ReceiveFunc) {
	d.gate.limiter.Init()
	for range runtime.NumCPU() {
		d.running.Go(d.worker)
		d.running.Go(d.handshaker)
	}
	d.running.Go(d.reader)
	for _, receive := range sockets {
		d.running.Go(func() { d.receiver(d.bind.BatchSize(), receive) })
	}
}

// Close closes the tun.Device and the bind, forgets all keys, and waits for the goroutines that Up has started.
func (d *Device) Close() {
	d.configuring.Lock()
	defer d.configuring.Unlock()
	if d.isClosed() {
		return
	}
	d.up.Store(false)
	close(d.closed)
	if err := errors.Join(d.tun.Close(), d.bind.Close()); err != nil {
		d.log.Errorf("close the WireGuard device: %v", err)
	}
	for _, p := range d.allPeers() {
		d.remove(p)
	}
	d.running.Wait()
	d.gate.limiter.Close()
	d.identity.Lock()
	defer d.identity.Unlock()
	clear(d.identity.private[:])
}

// Wait returns a channel that is closed when the device closes. It does so by itself if its tun.Device fails.
func (d *Device) Wait() chan struct{} { return d.closed }

func (d *Device) isClosed() bool {
	select {
	case <-d.closed:
		return true
	default:
		return false
	}
}

// LookupPeer returns the peer with a key, or nil.
func (d *Device) LookupPeer(key wg.NoisePublicKey) *Peer {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.peers[key]
}

func (d *Device) allPeers() []*Peer {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return slices.Collect(maps.Values(d.peers))
}
