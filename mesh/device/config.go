package device

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"
)

// A Route carries datagrams to one peer, so the device need not know the network paths to it.
type Route interface {
	// Send sends datagrams to the peer.
	Send(datagrams [][]byte) error
	// Heard records that authentic datagrams have arrived from the peer, and the endpoint that the last came from.
	// Handshake messages are reported with a count of 0, and messages for Control are not reported.
	Heard(from conn.Endpoint, datagrams int)
	// Control receives a message that the peer has sent with Peer.SendControl, padded with zeros.
	Control(message []byte, from conn.Endpoint)
	// Unanswered records that the peer has not responded to an initiation, which the device is about to send again.
	Unanswered()
}

// PeerConfig is what a peer is configured with.
type PeerConfig struct {
	Route      Route // used only for a new peer; an existing peer keeps its Route
	AllowedIPs []netip.Prefix
	// Keepalive is how often the peer gets a packet, whether or not there is data; 0: never. It counts in seconds.
	Keepalive time.Duration
	// Standby peers have no session: their first valid initiation is reported to Device.OnStandby, and dropped.
	Standby bool
}

// SetPeer adds a peer, or changes it. An address that belongs to another peer moves from there.
func (d *Device) SetPeer(key wg.NoisePublicKey, c PeerConfig) error {
	d.configuring.Lock()
	defer d.configuring.Unlock()

	p := d.LookupPeer(key)
	switch {
	case d.isClosed():
		return errClosed
	case p == nil && len(d.peers) >= wg.MaxPeers:
		return fmt.Errorf("add a WireGuard peer: there are %d already", wg.MaxPeers)
	case p == nil:
		p = newPeer(d, key, c.Route)
	}
	p.exchange.setStandby(c.Standby)
	d.allowed.set(p, c.AllowedIPs)
	d.mu.Lock()
	d.peers[key] = p
	d.mu.Unlock()
	hadKeepalive := p.timers.interval.Swap(int64(c.Keepalive.Truncate(time.Second))) != 0
	if !hadKeepalive && p.active() {
		p.persist()
	}
	p.sendStagedPackets()
	return nil
}

// SetKeepalive changes PeerConfig.Keepalive.
func (p *Peer) SetKeepalive(interval time.Duration) {
	if p.timers.interval.Swap(int64(interval.Truncate(time.Second))) == 0 {
		p.timers.postpone()
	}
}

// RemovePeer forgets the peer with a key, if there is one, with its addresses, sessions and waiting packets.
func (d *Device) RemovePeer(public wg.NoisePublicKey) {
	d.configuring.Lock()
	defer d.configuring.Unlock()
	if p := d.LookupPeer(public); p != nil {
		d.remove(p)
	}
}

// remove is RemovePeer for a caller that holds configuring.
func (d *Device) remove(p *Peer) {
	d.allowed.set(p, nil)
	d.mu.Lock()
	delete(d.peers, p.key)
	d.mu.Unlock()
	p.stop()
}

// PeerStatus is what the device knows about a peer.
type PeerStatus struct {
	Key           wg.NoisePublicKey
	LastHandshake time.Time // zero: none yet
	// RxBytes and TxBytes count authentic messages with their overhead.
	RxBytes, TxBytes uint64
}

// Peers returns the status of all peers, in no order.
func (d *Device) Peers() []PeerStatus {
	d.mu.RLock()
	defer d.mu.RUnlock()
	out := make([]PeerStatus, 0, len(d.peers))
	for key, p := range d.peers {
		s := PeerStatus{Key: key, RxBytes: p.rxBytes.Load(), TxBytes: p.txBytes.Load()}
		if at := p.sessions.confirmedAt.Load(); at != 0 {
			s.LastHandshake = time.Unix(0, at)
		}
		out = append(out, s)
	}
	return out
}

// errNoSession is the error of SendControl before there is a session.
var errNoSession = errors.New("no session with the peer")

// SendControl encrypts a message for the Route at the other end, and passes the datagram to send. The message must
// begin with four zero bits, so that it is not an IP packet.
func (p *Peer) SendControl(message []byte, send func(datagram []byte) error) error {
	s := p.session()
	if s == nil || !p.active() {
		return errNoSession
	}
	counter, ok := s.reserve(1)
	if !ok {
		return errNoSession
	}
	buf := make([]byte, wg.MessageTransportSize+len(message)+wg.PaddingMultiple)
	size := copy(buf[wg.MessageTransportHeaderSize:], message)
	return send(s.seal(buf, size, p.device.mtu, counter, new(nonce)))
}
