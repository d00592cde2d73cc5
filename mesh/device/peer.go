package device

import (
	"encoding/base64"
	"sync"
	"sync/atomic"

	wg "golang.zx2c4.com/wireguard/device"
)

// A Peer is another device, known by its public key.
type Peer struct {
	device  *Device
	key     wg.NoisePublicKey
	route   Route
	removed atomic.Bool

	macs     wg.CookieGenerator
	exchange exchange
	sessions sessions
	timers   timers

	staged            staged
	sending           sync.Mutex // held from taking counters until the batch has its place in outbound
	inbound, outbound serialQueue
	rxBytes, txBytes  atomic.Uint64
}

func newPeer(d *Device, key wg.NoisePublicKey, route Route) *Peer {
	p := &Peer{device: d, key: key, route: route}
	p.macs.Init(key)
	p.initTimers()
	const dropping, blocking = false, true // what a full queue does
	p.inbound.init(dropping, afterCrypt(p.deliver))
	p.outbound.init(blocking, afterCrypt(p.transmitSealed))
	return p
}

// String returns the beginning of the peer's key, for logs.
func (p *Peer) String() string { return "peer " + base64.StdEncoding.EncodeToString(p.key[:6]) }

// active reports whether the peer may send and receive.
func (p *Peer) active() bool { return p.device.up.Load() && !p.removed.Load() }

// sendDatagrams passes finished datagrams to the peer's Route, and counts them.
func (p *Peer) sendDatagrams(datagrams [][]byte) error {
	if err := p.route.Send(datagrams); err != nil {
		return err
	}
	size := 0
	for _, datagram := range datagrams {
		size += len(datagram)
	}
	p.txBytes.Add(uint64(size))
	return nil
}

// stop ends the peer for good, with its timers and sessions. Handshakes check active under the exchange's lock, so none
// leaves a key behind.
func (p *Peer) stop() {
	p.removed.Store(true)
	p.timers.stop()
	p.forget()
}

// forget drops the peer's sessions, its handshake in progress, and its waiting packets.
func (p *Peer) forget() {
	p.exchange.Lock()
	p.dropAttempt()
	p.dropSessions()
	p.exchange.Unlock()
	p.FlushStagedPackets()
}
