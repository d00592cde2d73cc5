package mesh

import (
	"context"
	"time"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/mesh/device"
)

// monitorInterval is how often peers are checked while a session is being established. Otherwise they are checked once
// a second.
const monitorInterval = 200 * time.Millisecond

// monitor checks which peers are up, and starts handshakes with those that do not respond. Its short timers run only
// while there are datagrams or a session is due.
func (m *Mesh) monitor(ctx context.Context) error {
	began := time.Now()
	nextTick := func(period time.Duration) <-chan time.Time { return time.After(period - time.Since(began)%period) }
	second := time.NewTicker(time.Second)
	defer second.Stop()
	var pathTick, sessions <-chan time.Time
	for {
		// While a timer runs, further signals for it do not wake this goroutine.
		stirred, wanted := m.pathNet.stirred, m.filter.wanted
		if pathTick != nil {
			stirred = nil
		}
		if sessions != nil {
			wanted = nil
		}
		select {
		case <-ctx.Done():
			return nil
		case next := <-m.nextKeyUsed:
			m.switchToNextKey(next)
		case <-stirred:
			pathTick = nextTick(pathInterval)
		case <-pathTick:
			pathTick = nil
			m.tickPaths()
		case <-wanted:
			sessions = nextTick(monitorInterval)
		case <-sessions:
			sessions = nil
			m.updatePeers()
		case <-second.C:
			m.startHandshakes(m.filter.unresponsive(m.updatePeers()))
			m.dropStaged(m.filter.expiredStaged())
			m.logReachability()
		}
	}
}

// updatePeers decides which peers are up, and returns their status.
func (m *Mesh) updatePeers() []PeerStatus {
	status := m.Peers()
	m.filter.update(status, time.Now())
	if m.filter.needsSession(time.Now()) {
		wakeup.Send(m.filter.wanted)
	}
	return status
}

// tickPaths checks the paths to all peers. If a search has needed this node's addresses and they are stale, it asks up
// to three directly reached peers at which address they see this node.
func (m *Mesh) tickPaths() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.paths {
		p.tick()
	}
	if !m.pathNet.searched.Swap(false) || !m.pathNet.own.stale() {
		return
	}
	asked := 0
	for _, p := range m.paths {
		if p.askDirect() {
			asked++
			if asked == 3 {
				return
			}
		}
	}
}

// logReachability reports nodes that have become unreachable.
func (m *Mesh) logReachability() {
	lost, back := m.filter.reachabilityChanges()
	for _, addr := range lost {
		m.cfg.Logger.Warn("a node does not answer in the mesh, so its tasks cannot be reached from here: if it is up, "+
			"let UDP through between the two machines, or TCP from both to one manager", "addr", addr)
	}
	for _, addr := range back {
		m.cfg.Logger.Info("a node answers in the mesh again", "addr", addr)
	}
}

// startHandshakes starts a handshake with each of the peers. Their old sessions continue meanwhile. WireGuard does the
// same by itself, but only after 15 s.
func (m *Mesh) startHandshakes(peers []PublicKey) {
	m.eachPeer(peers, func(key PublicKey, peer *device.Peer) {
		const isRetry = false
		if err := peer.SendHandshakeInitiation(isRetry); err != nil {
			m.cfg.Logger.Debug("send handshake initiation", "peer", key.String(), "err", err)
		}
	})
}

// dropStaged drops the packets that wait for sessions with these peers.
func (m *Mesh) dropStaged(peers []PublicKey) {
	m.eachPeer(peers, func(_ PublicKey, peer *device.Peer) { peer.FlushStagedPackets() })
}
