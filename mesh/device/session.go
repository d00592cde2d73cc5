package device

import (
	"cmp"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/replay"
)

// A session is the result of one handshake: a key for each direction.
type session struct {
	sealer, opener cipher.AEAD
	local, remote  uint32 // the indices by which the two sides know it
	initiator      bool   // this side has started the handshake
	created        time.Time

	counter  atomic.Uint64 // of the next message to send
	window   replay.Filter // only Peer.deliver uses it
	lastCall atomic.Bool   // renewAfterReceiving has already started a handshake for this session
}

// reserve returns the first of n counters that no other message gets. It fails if there are not as many left, and then
// nothing more is sent in the session.
func (s *session) reserve(n int) (first uint64, ok bool) {
	for {
		first = s.counter.Load()
		if uint64(n) > wg.RejectAfterMessages-first {
			s.retire()
			return 0, false
		}
		if s.counter.CompareAndSwap(first, first+uint64(n)) {
			return first, true
		}
	}
}

// retire ends sending in a session, which may be nil. It still receives.
func (s *session) retire() {
	if s != nil {
		s.counter.Store(wg.RejectAfterMessages)
	}
}

// sessions holds the sessions with one peer (paper, 6.3). They change under the exchange's lock.
type sessions struct {
	current atomic.Pointer[session]
	// next is a session that the peer has initiated. The initiation may have been a replay, so nothing is sent in this
	// session until a message has arrived in it.
	next     atomic.Pointer[session]
	previous *session // for messages that are still on their way

	confirmedAt atomic.Int64 // when current began, in Unix nanoseconds
}

// session returns the session to send in, or nil if there is no valid one.
func (p *Peer) session() *session {
	s := p.sessions.current.Load()
	if s == nil || s.counter.Load() >= wg.RejectAfterMessages || time.Since(s.created) >= wg.RejectAfterTime {
		return nil
	}
	return s
}

// begin adds the session of a handshake. The caller holds the exchange's lock.
func (p *Peer) begin(s *session) {
	p.device.indices.attach(s)
	p.timers.erase.set(eraseAfter)
	if s.initiator {
		p.rotate(s)
	} else {
		p.device.indices.release(p.sessions.next.Swap(s))
	}
}

// confirm handles a message that has arrived in s. If s is the next session, it becomes the current one, and confirm
// returns true.
func (p *Peer) confirm(s *session) bool {
	if p.sessions.next.Load() != s {
		return false
	}
	p.exchange.Lock()
	defer p.exchange.Unlock()
	if !p.sessions.next.CompareAndSwap(s, nil) {
		return false
	}
	p.rotate(s)
	return true
}

// rotate makes s the current session. Of the others, it keeps the newest: the peer may be sending in it.
func (p *Peer) rotate(s *session) {
	all := &p.sessions
	current, next := all.current.Swap(s), all.next.Swap(nil)
	p.device.indices.release(all.previous)
	all.previous = cmp.Or(next, current)
	if next != nil {
		p.device.indices.release(current)
	}
	all.confirmedAt.Store(time.Now().UnixNano())
	p.timers.retry.clear()
}

// dropSessions forgets all sessions. The caller holds the exchange's lock.
func (p *Peer) dropSessions() {
	for _, s := range []*session{p.sessions.previous, p.sessions.current.Swap(nil), p.sessions.next.Swap(nil)} {
		p.device.indices.release(s)
	}
	p.sessions.previous = nil
}

// indices finds what a received message belongs to, by the index that this side has chosen in the handshake.
type indices struct {
	mu     sync.RWMutex
	owners map[uint32]owner
}

// owner is the peer and the session that an index belongs to.
type owner struct {
	peer    *Peer
	session *session // nil during the handshake
}

// claim returns an unused index. It is random, so that it tells an observer nothing.
func (t *indices) claim(p *Peer) uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	for {
		var random [4]byte
		rand.Read(random[:])
		if index := binary.LittleEndian.Uint32(random[:]); t.owners[index].peer == nil {
			t.owners[index] = owner{peer: p}
			return index
		}
	}
}

// attach gives a claimed index its session.
func (t *indices) attach(s *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.owners[s.local] = owner{t.owners[s.local].peer, s}
}

func (t *indices) lookup(index uint32) owner {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.owners[index]
}

func (t *indices) free(index uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.owners, index)
}

// release frees the index of a session, which may be nil.
func (t *indices) release(s *session) {
	if s != nil {
		t.free(s.local)
	}
}
