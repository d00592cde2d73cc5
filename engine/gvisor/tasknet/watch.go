package tasknet

import (
	"maps"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/seqnum"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"github.com/meshswarm/meshswarm/netstack/packet"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// watch derives from the packets of incoming connections what Linux reports in tcp_info and gVisor does not. The node
// needs that to know when a stopping task has answered all its requests.
type watch struct {
	// open returns the connections that exist.
	open func() map[sandbox.Socket]*tcp.Endpoint

	mu  sync.Mutex
	all map[sandbox.Socket]*activity
	// sweepAt is the size of all at which connections that have ended are forgotten.
	sweepAt int
}

// activity is what has happened on a connection. The times count from start.
type activity struct {
	sent, received, heard time.Duration
	answered              bool
	// next follows the last byte that was sent, and acked the last one that has arrived.
	next, acked seqnum.Value
	// full is set while the peer's window is closed. gVisor does not report whether data is waiting behind it.
	full bool
}

var start = time.Now()

const leastSweep = 1024

// sent records a TCP packet that the task sends. A SYN-ACK starts the record of a connection.
func (w *watch) sent(pb *stack.PacketBuffer) {
	t := header.TCP(pb.TransportHeader().Slice())
	ip := pb.NetworkHeader().Slice()
	if len(t) < header.TCPMinimumSize { // from a raw socket
		return
	}
	const accepting = header.TCPFlagSyn | header.TCPFlagAck
	size, begins := pb.Data().Size(), t.Flags().Contains(accepting)
	if size == 0 && !begins {
		return
	}
	at := sandbox.Socket{
		Local:  netip.AddrPortFrom(packet.Src(ip), t.SourcePort()),
		Remote: netip.AddrPortFrom(packet.Dst(ip), t.DestinationPort()),
	}
	now := time.Since(start)
	next := seqnum.Value(t.SequenceNumber()).Add(seqnum.Size(size))
	w.mu.Lock()
	defer w.mu.Unlock()
	if begins {
		w.beginLocked(at, &activity{sent: now, received: now, heard: now, next: next + 1, acked: next + 1})
	} else if a := w.all[at]; a != nil && a.next.LessThan(next) {
		a.sent = now
		a.answered = true
		a.next = next
	}
}

func (w *watch) beginLocked(at sandbox.Socket, a *activity) {
	if w.all == nil {
		w.all, w.sweepAt = map[sandbox.Socket]*activity{}, leastSweep
	}
	w.all[at] = a
	if len(w.all) == w.sweepAt {
		go w.sweep() // the caller has its endpoint locked
	}
}

// sweep forgets the connections that have ended.
func (w *watch) sweep() {
	began := time.Since(start)
	open := w.open()
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.all, func(at sandbox.Socket, a *activity) bool {
		// With SYN cookies, a connection has no endpoint during its handshake.
		return a.heard < began-time.Second && (open[at] == nil || open[at].EndpointState() == tcp.StateTimeWait)
	})
	w.sweepAt = 2*len(w.all) + leastSweep
}

// received records a packet to the task, if it belongs to a watched connection.
func (w *watch) received(ip []byte) {
	ip, h, ok := packet.Parse(ip)
	if !ok || h.Proto != unix.IPPROTO_TCP || h.Frag {
		return
	}
	t, now := header.TCP(ip[h.L4:]), time.Since(start)
	at := sandbox.Socket{
		Local: netip.AddrPortFrom(packet.Dst(ip), h.DstPort), Remote: netip.AddrPortFrom(packet.Src(ip), h.SrcPort),
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.all[at]
	if a == nil || !t.Flags().Contains(header.TCPFlagAck) {
		return
	}
	a.heard = now
	if len(t) > int(t.DataOffset()) {
		a.received = now
	}
	if acked := seqnum.Value(t.AckNumber()); a.acked.LessThanEq(acked) {
		a.acked, a.full = acked, t.WindowSize() == 0 && !t.Flags().Contains(header.TCPFlagRst)
	}
}

// describe completes a socket, and reports whether it is watched.
func (w *watch) describe(s *sandbox.TCPSocket) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	a, now := w.all[s.Socket], time.Since(start)
	s.Watched = a != nil
	if s.Watched {
		s.Unsent = a.acked.LessThan(a.next) || a.full
		s.Fresh = !a.answered
		s.LastSent = now - a.sent
		s.LastReceived = now - a.received
		s.LastAck = now - a.heard
	}
	return s.Watched
}
