package netstack

import (
	"sync"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
)

const (
	// ackDelay is how long an acknowledgement may wait for data to carry it.
	ackDelay = 10 * time.Millisecond
	// maxDelayedBytes is the most that such an acknowledgement covers. It is below the smallest congestion window of
	// BBR, four segments.
	maxDelayedBytes = 4 << 10
	// A connection's acknowledgements wait once its score has reached minAckScore.
	minAckScore, maxAckScore = 8, 16
)

// delayedAcks saves the bare acknowledgements of busy connections, to this node's tasks and to other nodes: the next
// request acknowledges a response a moment later anyway.
//
// A task that uses Nagle's algorithm may need the acknowledgement to send the rest of its response. So an
// acknowledgement is delayed only if the connection's recent responses were each acknowledged in one piece, and
// followed by data within ackDelay. If a task sends more after a delay has run out, its connection is never delayed
// again. Safe for concurrent use.
type delayedAcks struct {
	clock tcpip.Clock

	mu     sync.Mutex
	conns  [512]ackState // by hash; two busy connections in one place are not delayed
	timer  tcpip.Timer
	armed  bool
	closed bool
}

// ackState is what the stack has last sent on a connection.
type ackState struct {
	hash, ack uint32
	score     int8
	bare      bool // the last segment was a bare acknowledgement
	expired   bool // and it has waited in vain
	never     bool
	at        tcpip.MonotonicTime // of that acknowledgement
	held      *stack.PacketBuffer
}

// delayAck sees each packet that the stack sends, and reports whether it has kept it for later.
func (l *stackLink) delayAck(pb *stack.PacketBuffer) bool {
	if pb.TransportProtocolNumber != header.TCPProtocolNumber {
		return false
	}
	t := header.TCP(pb.TransportHeader().Slice())
	if len(t) < header.TCPMinimumSize {
		return false // a fragment
	}
	d := &l.acks
	now := d.clock.NowMonotonic()
	d.mu.Lock()
	defer d.mu.Unlock()
	s := &d.conns[pb.Hash%uint32(len(d.conns))]
	if s.hash != pb.Hash {
		if s.held == nil {
			*s = ackState{hash: pb.Hash, ack: t.AckNumber()}
		}
		return false
	}
	s.release() // the new segment acknowledges at least as much
	bare := t.Flags() == header.TCPFlagAck && pb.Data().Size() == 0
	if !s.mayWait(t.AckNumber(), bare, now) || d.closed {
		return false
	}
	s.held = pb.IncRef()
	if d.timer == nil {
		d.timer = d.clock.AfterFunc(ackDelay, l.sendDueAcks)
	} else if !d.armed {
		d.timer.Reset(ackDelay)
	}
	d.armed = true
	return true
}

// mayWait records a segment, and reports whether it may be delayed.
func (s *ackState) mayWait(ack uint32, bare bool, now tcpip.MonotonicTime) bool {
	covered := ack - s.ack
	urgent := s.bare || covered == 0 || covered > maxDelayedBytes // a stream, a loss or a window update
	switch {
	case bare && urgent:
		s.score = 0
		if s.expired && covered > 0 { // the task has waited for the delayed acknowledgement
			s.never = true
		}
	case bare || !s.bare: // only data after a bare acknowledgement is scored
	case now.Sub(s.at) < ackDelay:
		s.score = min(s.score+1, maxAckScore)
	default:
		s.score = max(s.score-2, 0)
	}
	s.ack, s.bare, s.at = ack, bare, now
	s.expired = false
	return bare && s.score >= minAckScore && !s.never
}

func (s *ackState) release() {
	if s.held != nil {
		s.held.DecRef()
		s.held = nil
	}
}

// sendDueAcks sends the acknowledgements that have waited for ackDelay. The timer only runs while others wait.
func (l *stackLink) sendDueAcks() {
	d := &l.acks
	var due []*stack.PacketBuffer
	d.mu.Lock()
	now, next := d.clock.NowMonotonic(), ackDelay
	d.armed = false
	for i := range d.conns {
		s := &d.conns[i]
		if s.held == nil {
			continue
		}
		if left := ackDelay - now.Sub(s.at); left > 0 {
			d.armed = true
			next = min(next, left)
		} else {
			due = append(due, s.held)
			s.held = nil
			s.expired = true
		}
	}
	if d.armed {
		d.timer.Reset(next)
	}
	d.mu.Unlock()
	for _, pb := range due {
		l.write(pb)
		pb.DecRef()
	}
}

// close drops the acknowledgements that wait. No more are delayed.
func (d *delayedAcks) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	if d.timer != nil {
		d.timer.Stop()
	}
	for i := range d.conns {
		d.conns[i].release()
	}
}
