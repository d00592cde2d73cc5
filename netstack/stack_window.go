package netstack

import (
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/seqnum"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// shrunkAfter is how long a window may stay shrunk before it is restored. No retransmission is due earlier, and without
// loss the peer's next segment ends the state.
const shrunkAfter = tcp.MinRTO

// shrunkWindows keeps gVisor's sender going when the peer has taken back a part of its window. gVisor's own receiver
// does that all the time, because it rounds a scaled window down.
//
// gVisor does not retransmit a segment if the window is smaller than both that segment and the MSS. It then sets no
// timer, probes only a window of zero, and sends no keepalives while data is unacknowledged. So if the peer's next
// window update is lost, the connection stands still for good. shrunkWindows gives such a sender an acknowledgement
// with as much of the earlier window as the retransmission needs. A sender may repeat old data beyond a shrunk window
// (RFC 9293 section 3.8.6), and the peer's answer has the true one. Safe for concurrent use.
type shrunkWindows struct {
	clock   tcpip.Clock
	deliver func(ip []byte) // to the stack

	mu    sync.Mutex
	conns map[stack.TransportEndpointID]*shrunkWindow // nil after close
	// overrun has the connections with unacknowledged data behind a closed window. See fitAck.
	overrun    map[stack.TransportEndpointID]overrunWindow
	anyOverrun atomic.Bool
	swept      tcpip.MonotonicTime
}

// overrunWindow has a connection's oldest unacknowledged byte and its next one, as of its last received segment.
type overrunWindow struct {
	una, next seqnum.Value
	seen      tcpip.MonotonicTime
}

// shrunkWindow has the fields of the acknowledgement that restores a window.
type shrunkWindow struct {
	seq, ack seqnum.Value
	window   uint16 // scaled
	timer    tcpip.Timer
}

func newShrunkWindows(clock tcpip.Clock, deliver func([]byte)) *shrunkWindows {
	return &shrunkWindows{
		clock:   clock,
		deliver: deliver,
		conns:   make(map[stack.TransportEndpointID]*shrunkWindow),
		overrun: make(map[stack.TransportEndpointID]overrunWindow),
	}
}

// observe is gVisor's probe, called after each received segment. It starts or stops the timer that restores the
// connection's window. Only a segment can shrink a window.
func (s *shrunkWindows) observe(state *tcp.TCPEndpointState) {
	snd := &state.Sender
	needed := min(snd.SndUna.Size(snd.SndNxt), seqnum.Size(snd.MaxPayloadSize))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.observeOverrunLocked(state)
	id := state.ID
	w := s.conns[id]
	if snd.SndWnd == 0 || snd.SndWnd >= needed || s.conns == nil {
		if w != nil {
			w.timer.Stop()
			delete(s.conns, id)
		}
		return
	}
	if w == nil {
		w = &shrunkWindow{timer: s.clock.AfterFunc(shrunkAfter, func() { s.restore(id) })}
		s.conns[id] = w
	}
	w.seq, w.ack = state.Receiver.RcvNxt, snd.SndUna
	w.window = uint16((needed-1)>>snd.SndWndScale + 1)
}

func (s *shrunkWindows) observeOverrunLocked(state *tcp.TCPEndpointState) {
	snd, now := &state.Sender, state.SegTime
	if snd.SndWnd == 0 && snd.SndUna != snd.SndNxt {
		s.overrun[state.ID] = overrunWindow{snd.SndUna, snd.SndNxt, now}
	} else if len(s.overrun) == 0 {
		return
	} else {
		delete(s.overrun, state.ID)
	}
	// A live peer answers a probe of its window at least every MaxRTO.
	if now.Sub(s.swept) > tcp.MaxRTO {
		s.swept = now
		maps.DeleteFunc(s.overrun, func(_ stack.TransportEndpointID, w overrunWindow) bool {
			return now.Sub(w.seen) > 2*tcp.MaxRTO
		})
	}
	s.anyOverrun.Store(len(s.overrun) > 0)
}

// fitAck moves the sequence number of a bare acknowledgement back into a closed window, as Linux does
// (tcp_acceptable_seq). gVisor uses its next byte's number, and then the peer ignores the segment. So a peer that does
// not read an upload could not send its answer either. The checksum is still partial, and needs no correction.
func (s *shrunkWindows) fitAck(pb *stack.PacketBuffer) {
	if s == nil || !s.anyOverrun.Load() {
		return
	}
	if !pb.GSOOptions.NeedsCsum || pb.Data().Size() > 0 {
		return
	}
	t, ip := header.TCP(pb.TransportHeader().Slice()), pb.Network()
	if len(t) < header.TCPMinimumSize || t.Flags() != header.TCPFlagAck {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	w, ok := s.overrun[stack.TransportEndpointID{
		Local:  netip.AddrPortFrom(ip.SourceAddress(), t.SourcePort()),
		Remote: netip.AddrPortFrom(ip.DestinationAddress(), t.DestinationPort()),
	}]
	if ok && seqnum.Value(t.SequenceNumber()) == w.next {
		t.SetSequenceNumber(uint32(w.una))
	}
}

// restore delivers a synthetic acknowledgement to the stack, which reopens a window that is still shrunk.
func (s *shrunkWindows) restore(id stack.TransportEndpointID) {
	s.mu.Lock()
	w := s.conns[id]
	delete(s.conns, id)
	s.mu.Unlock()
	if w == nil {
		return
	}
	// The stack verifies no TCP checksum. The packet has its own memory, so that a lack of buffers cannot lose it.
	t := header.TCP(make([]byte, header.TCPMinimumSize))
	t.Encode(&header.TCPFields{
		SrcPort:    id.Remote.Port(),
		DstPort:    id.Local.Port(),
		SeqNum:     uint32(w.seq),
		AckNum:     uint32(w.ack),
		DataOffset: header.TCPMinimumSize,
		Flags:      header.TCPFlagAck,
		WindowSize: w.window,
	})
	ip := packet.AppendHeader(nil, id.Remote.Addr(), id.Local.Addr(), unix.IPPROTO_TCP, len(t))
	s.deliver(append(ip, t...))
}

// close stops the timers. No window is restored any more.
func (s *shrunkWindows) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.conns {
		w.timer.Stop()
	}
	s.conns = nil
}
