package mesh

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	wg "golang.zx2c4.com/wireguard/device"
)

const (
	// maxSessionAge is the age of a handshake after which a peer counts as down. WireGuard renews a busy session after
	// 120 s (for idle ones, see idleRekey), and rejects any session after 180 s. The limit is a few seconds earlier,
	// because sessions are checked only once a second, and packets for a rejected session would queue up until the next
	// handshake.
	maxSessionAge = wg.RejectAfterTime - 3*time.Second
	// maxStagedPerPeer is how many packets for a peer that is down may wait in WireGuard at a time, and maxStagedInAll
	// how many for all such peers: enough to cause a handshake. After stagedLifetime (in seconds) they are useless, and
	// make room for others.
	maxStagedPerPeer, maxStagedInAll = 64, 512
	stagedLifetime                   = 5
	// receiveTimeout is for how many seconds a peer may send nothing at all while packets are sent to it, not even the
	// response to an initiation, before it counts as down. A peer without data sends a keepalive after 10 s.
	receiveTimeout = 15
	// newPeerPeriod is how long a new peer without a session is checked in short intervals.
	newPeerPeriod = 10 * time.Second
	// wantedPeerPeriod is how long a peer without a session is checked in short intervals after a packet for it.
	wantedPeerPeriod = 3 * time.Second
	// renewAfter is for how many seconds in a row a peer may send no data while packets are sent to it, before this
	// node starts a handshake. The number doubles after each handshake that brings no data, up to renewAfterMost,
	// because the peer may simply have nothing to send.
	renewAfter, renewAfterMost = 3, 48
	// logUnreachableAfter is for how many seconds a peer may be down or silent before that is logged.
	logUnreachableAfter = 30
	// unreachedAfter is after how many seconds without an answer Mesh.Unreached lists a peer. That is longer than the
	// leader takes to notice a node that is down.
	unreachedAfter = 10
	// idleRekey is the age at which an idle session is renewed, so that the next packet need not wait for a handshake.
	idleRekey = wg.RekeyAfterTime + 10*time.Second
)

// peerState is what the peerFilter knows about a peer.
type peerState struct {
	key PublicKey

	up         atomic.Bool
	silent     atomic.Bool  // it has not answered on any path for some seconds (PeerStatus.Silent)
	received   atomic.Bool  // a packet from it arrived since the last update
	sentTo     atomic.Bool  // a packet went to it since the last call of unresponsive
	stageable  atomic.Int64 // how many more packets may wait for its session
	lastWanted atomic.Int64 // when a packet for it came while it was down, in Unix nanoseconds

	// Guarded by peerFilter.mu.
	node              string
	added             time.Time
	endpoint          netip.AddrPort
	hasAddrs          bool      // so packets can be sent to it
	reportedHandshake time.Time // the time of its last handshake, by the wall clock
	lastHandshake     time.Time // the same by the monotonic clock
	hasSession        bool      // its last handshake is recent enough
	rxBytes           uint64    // received from it until the last call of unresponsive

	// Counters and a limit, in seconds.
	stagedFor   int // how long packets have waited for a session
	nothingFor  int // seconds in which packets were sent to it, since the last byte from it
	noDataFor   int // like nothingFor, but counts only with a session, and restarts when it reaches noDataLimit
	noDataLimit int // the value of noDataFor at which this node starts a handshake
	downFor     int // how long it has been down or silent, up to logUnreachableAfter
}

// alive reports whether the peer has a session and sends something. The caller holds peerFilter.mu.
func (p *peerState) alive() bool { return p.hasSession && p.nothingFor < receiveTimeout }

// answers reports whether packets for the peer are likely to arrive.
func (p *peerState) answers() bool { return p.up.Load() && !p.silent.Load() }

// needsSession reports whether the peer is down and a session is due: it is new, or there are packets for it.
func (p *peerState) needsSession(now time.Time) bool {
	return !p.up.Load() &&
		(now.Sub(p.added) < newPeerPeriod || now.UnixNano()-p.lastWanted.Load() < int64(wantedPeerPeriod))
}

// setUp marks the peer as up. The next update keeps that state, and the update after it checks the session again.
func (p *peerState) setUp() {
	p.received.Store(true)
	p.up.Store(true)
}

// maxStaged returns how many packets may wait for each peer that is down.
func (f *peerFilter) maxStaged() int64 {
	return max(1, min(maxStagedPerPeer, maxStagedInAll/max(1, f.down.Load())))
}

// countUnreachable counts the peers that are not alive. The caller holds mu.
func (f *peerFilter) countUnreachable() {
	n := int64(0)
	for _, p := range f.peers {
		if !p.alive() {
			n++
		}
	}
	f.down.Store(n)
}

// needsSession reports whether a session with any peer is due.
func (f *peerFilter) needsSession(now time.Time) bool {
	if f.down.Load() == 0 {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.peers {
		if p.needsSession(now) {
			return true
		}
	}
	return false
}

// update decides which peers are up, from WireGuard's status.
func (f *peerFilter) update(status []PeerStatus, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range status {
		p := f.peers[s.Key]
		if p == nil {
			continue
		}
		if !s.LastHandshake.Equal(p.reportedHandshake) {
			// The handshake was after the last update, even if the host's clock has been set since.
			age := min(max(now.Sub(s.LastHandshake), 0), now.Sub(f.updatedAt))
			p.reportedHandshake, p.lastHandshake = s.LastHandshake, now.Add(-age)
		}
		recentHandshake := !s.LastHandshake.IsZero() && now.Sub(p.lastHandshake) < maxSessionAge
		withCurrentKey := p.lastHandshake.After(f.keySetAt)
		p.hasSession = recentHandshake && (withCurrentKey || f.keyChanging())
		if s.RxBytes != p.rxBytes {
			p.nothingFor = 0
		}
		if s.Endpoint.IsValid() {
			p.endpoint = s.Endpoint
		}
		p.silent.Store(s.Silent)
		received := p.received.Swap(false)
		p.up.Store(received || p.alive())
	}
	f.updatedAt = now
	f.countUnreachable()
}

// expiredStaged returns the peers whose packets have waited for too long. The caller drops those packets, so that
// others may wait. It must be called once a second.
func (f *peerFilter) expiredStaged() (expired []PublicKey) {
	f.mu.Lock()
	defer f.mu.Unlock()
	limit := f.maxStaged()
	for key, p := range f.peers {
		switch {
		case p.up.Load():
			p.stagedFor = 0
			p.stageable.Store(limit)
		case p.stageable.Load() >= limit: // its allowance is still full, so there is nothing to expire
		case p.stagedFor < stagedLifetime:
			p.stagedFor++
		default:
			p.stagedFor = 0
			p.stageable.Store(limit)
			expired = append(expired, key)
		}
	}
	return expired
}

// unresponsive returns the peers that need a new handshake, because they send no data or their session is old. It must
// be called once a second.
func (f *peerFilter) unresponsive(status []PeerStatus) (list []PublicKey) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range status {
		p := f.peers[s.Key]
		if p == nil {
			continue
		}
		sentTo := p.sentTo.Swap(false)
		if sentTo && s.RxBytes == p.rxBytes {
			p.nothingFor++
		}
		switch {
		case s.RxBytes-p.rxBytes > wg.MessageResponseSize+wg.MessageKeepaliveSize: // more than a handshake
			p.noDataFor, p.noDataLimit = 0, renewAfter
		case s.RxBytes != p.rxBytes:
			p.noDataFor = 0
		case sentTo && p.hasSession:
			p.noDataFor++
		}
		p.rxBytes = s.RxBytes
		limit := max(p.noDataLimit, renewAfter)
		inUse := p.hasSession && p.hasAddrs
		switch {
		case p.noDataFor >= limit:
			p.noDataFor, p.noDataLimit = 0, min(2*limit, renewAfterMost)
			list = append(list, s.Key)
		case inUse && (s.Silent || f.updatedAt.Sub(p.lastHandshake) > idleRekey):
			list = append(list, s.Key)
		}
	}
	return list
}

// reachabilityChanges returns the endpoints of peers that have become unreachable, and of those that are reachable
// again, each once. It must be called once a second.
func (f *peerFilter) reachabilityChanges() (lost, back []netip.AddrPort) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.peers {
		switch {
		case p.answers() || !p.hasAddrs:
			if p.downFor >= logUnreachableAfter && p.hasAddrs {
				back = append(back, p.endpoint)
			}
			p.downFor = 0
		case p.downFor < logUnreachableAfter:
			p.downFor++
			if p.downFor == logUnreachableAfter {
				lost = append(lost, p.endpoint)
			}
		}
	}
	return lost, back
}

// unreached returns the IDs of the peers that have not answered for unreachedAfter, sorted.
func (f *peerFilter) unreached() (nodes []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.peers {
		if p.downFor >= unreachedAfter {
			nodes = append(nodes, p.node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// setKeyChanging announces that this node's key or a peer's changes within the next d.
func (f *peerFilter) setKeyChanging(d time.Duration) {
	f.keyChangeEnd.Store(time.Now().Add(d).UnixNano())
}

func (f *peerFilter) keyChanging() bool {
	end := f.keyChangeEnd.Load()
	return end != 0 && time.Now().UnixNano() < end
}

// resetSessions announces that this node changes its key: its sessions are useless, and new ones come within d.
func (f *peerFilter) resetSessions(d time.Duration) {
	f.setKeyChanging(d)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.keySetAt = time.Now()
	for _, p := range f.peers {
		p.received.Store(false)
	}
}

// assumeUp marks a peer's next key as up in advance, because its session is about to be established.
func (f *peerFilter) assumeUp(key PublicKey) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if p := f.peers[key]; p != nil {
		p.setUp()
	}
}
