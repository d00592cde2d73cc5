package mesh

import (
	"errors"
	"maps"
	"slices"
	"time"

	wg "golang.zx2c4.com/wireguard/device"
)

// A node changes its key without losing a packet:
//
//  1. Its peers get the next key (Peer.Next).
//  2. The node takes the key (SetKey), sends nothing more in its old sessions, and starts handshakes.
//  3. A peer that gets an initiation with the next key lets packets of the old session arrive, moves the node's
//     addresses to the next key, and responds when the initiation is sent again.
//
// Meanwhile packets wait on both sides, and with them the goroutines that read the devices.

const (
	// drainTime is how long packets of an old session may take through this process after the first initiation with
	// the next key.
	drainTime = 10 * time.Millisecond
	// resendInterval is how often a node sends its initiations again right after it has changed its key, and
	// maxResends how many times.
	resendInterval = 10 * time.Millisecond
	maxResends     = 50
	// keyChangeTime is how long a change takes at most if the peers respond.
	keyChangeTime = maxResends * resendInterval
)

// SetKey replaces this node's key. Peers must already know its public key as Peer.Next, and are unreachable until they
// do. SetKey returns when all handshakes are answered, or after half a second.
func (m *Mesh) SetKey(k Key) error {
	if k == (Key{}) {
		return errors.New("mesh: no private key")
	}
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return ErrClosed
	}
	m.cfg.Key = k
	dev, peers := m.dev, slices.Collect(maps.Keys(m.peers))
	var err error
	if dev != nil {
		m.filter.resetSessions(keyChangeTime)
		err = dev.SetPrivateKey(wg.NoisePrivateKey(k))
	}
	m.mu.Unlock()
	if dev == nil || err != nil {
		return err
	}
	defer func() {
		m.filter.setKeyChanging(0)
		m.filter.update(m.Peers(), time.Now()) // peers that have not responded are down
	}()
	m.startHandshakes(peers)
	for range maxResends {
		time.Sleep(resendInterval)
		if dev.ResendInitiations() == 0 {
			break
		}
	}
	return nil
}

// withNextKeys adds a second peer for each node that is about to change its key. It has no addresses until the node
// uses that key. The caller holds mu.
func (m *Mesh) withNextKeys(configured map[PublicKey]Peer) map[PublicKey]Peer {
	out := make(map[PublicKey]Peer, len(configured))
	switched := make(map[PublicKey]bool)
	for key, p := range configured {
		if p.Next == (PublicKey{}) {
			out[key] = p
			continue
		}
		next := Peer{Key: p.Next, Node: p.Node, Endpoint: p.Endpoint, standby: !m.switched[p.Next]}
		if !next.standby {
			switched[p.Next] = true
			p.AllowedIPs, next.AllowedIPs = nil, p.AllowedIPs
		}
		out[key], out[p.Next] = p, next
	}
	m.switched = switched
	return out
}

// switchToNextKey moves the addresses of a node to its next key.
func (m *Mesh) switchToNextKey(next PublicKey) {
	time.Sleep(drainTime)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed || m.switched[next] {
		return
	}
	m.switched[next] = true
	m.filter.setKeyChanging(keyChangeTime)
	m.filter.assumeUp(next)
	if err := m.apply(m.withNextKeys(m.configured)); err != nil {
		m.cfg.Logger.Warn("move a peer to its next key", "peer", next.String(), "err", err)
	}
}
