package congestion

import (
	"reflect"
	"sync/atomic"

	"gvisor.dev/gvisor/pkg/tcpip/seqnum"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
)

// The paths to the unexported fields of an endpoint. The sender and the receiver exist once it is connected.
var (
	probeField    = fieldPath("probe")
	senderField   = fieldPath("snd", "TCPSenderState")
	receiverField = fieldPath("rcv", "TCPReceiverState")
	queuedField   = fieldPath("sndQueueInfo", "SndBufUsed")
)

func fieldPath(names ...string) (path []int) {
	t := reflect.TypeFor[*tcp.Endpoint]()
	for _, name := range names {
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		f, ok := t.FieldByName(name)
		if !ok {
			panic("gVisor's TCP endpoint has no field " + name)
		}
		path, t = append(path, f.Index...), f.Type
	}
	return path
}

// field returns the address of a field, or nil if it is behind a nil pointer.
func field[T any](ep *tcp.Endpoint, path []int) *T {
	v, err := reflect.ValueOf(ep).Elem().FieldByIndexErr(path)
	if err != nil {
		return nil
	}
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Interface().(*T)
}

// Unacknowledged returns how many bytes of any endpoint's send buffer the peer has yet to acknowledge. A FIN counts as
// one. gVisor does not implement its own option for that.
func Unacknowledged(ep *tcp.Endpoint) int {
	ep.LockUser()
	defer ep.UnlockUser()
	switch n := *field[int](ep, queuedField); ep.EndpointState() {
	case tcp.StateEstablished, tcp.StateCloseWait:
		return n
	case tcp.StateFinWait1, tcp.StateClosing, tcp.StateLastAck:
		return n + 1
	}
	return 0
}

// Sequence returns the numbers of any endpoint's oldest unacknowledged byte, and of the byte that it expects next. open
// is false if the connection has ended.
func Sequence(ep *tcp.Endpoint) (unacknowledged, expected seqnum.Value, open bool) {
	ep.LockUser()
	defer ep.UnlockUser()
	snd, rcv := field[tcp.TCPSenderState](ep, senderField), field[tcp.TCPReceiverState](ep, receiverField)
	state := ep.EndpointState()
	neverConnected := snd == nil || rcv == nil
	ended := state == tcp.StateClose || state == tcp.StateError
	if neverConnected || ended {
		return 0, 0, false
	}
	return snd.SndUna, rcv.RcvNxt, true
}

// AnnounceWindow makes an endpoint that still receives send its window now. gVisor announces a larger one only if the
// old one was closed, and has no call for it. So the endpoint is told that it owes the peer an acknowledgement.
func AnnounceWindow(ep *tcp.Endpoint) {
	const owed = 1 << 16 // more than a segment

	ep.LockUser()
	snd, rcv := field[tcp.TCPSenderState](ep, senderField), field[tcp.TCPReceiverState](ep, receiverField)
	if snd != nil && rcv != nil {
		snd.MaxSentAck = rcv.RcvNxt - owed
	}
	ep.UnlockUser()

	ep.OnQuickAckSet(true)
}

// Flight gives access to the send buffer and the peer's window of a connected endpoint.
type Flight struct {
	ep     *tcp.Endpoint
	state  *tcp.TCPSenderState // nil if the endpoint was reset in its handshake
	queued *int
}

// FlightOf returns the Flight of an endpoint whose handshake has ended.
func FlightOf(ep *tcp.Endpoint) Flight {
	ep.LockUser()
	defer ep.UnlockUser()
	return Flight{ep: ep, state: field[tcp.TCPSenderState](ep, senderField), queued: field[int](ep, queuedField)}
}

// State returns how many bytes are in the send buffer, and the size of the peer's window in bytes.
func (f Flight) State() (queued, window int) {
	if f.state == nil {
		return 0, 0
	}
	f.ep.LockUser()
	defer f.ep.UnlockUser()
	return *f.queued, int(f.state.SndWnd)
}

// Muted is an endpoint whose probe, gVisor's callback for each received segment, is turned off while the peer's window
// has ample room. That saves a copy of the endpoint's state for each segment.
type Muted struct {
	Flight
	probe tcp.TCPProbeFunc // nil once the endpoint has it again
}

// windowMargin is more than a peer takes back of its window by rounding it, in bytes.
const windowMargin = 4 << 10

// Mute turns off the probe of a connected endpoint that has sent nothing yet, and has no Sender.
func (f Flight) Mute() *Muted {
	f.ep.LockUser()
	defer f.ep.UnlockUser()
	m := &Muted{Flight: f}
	if m.state != nil {
		probe := field[tcp.TCPProbeFunc](f.ep, probeField)
		m.probe, *probe = *probe, nil
	}
	return m
}

// BeforeWrite turns the probe back on for good if n more bytes would come close to the end of the window. m may be nil.
func (m *Muted) BeforeWrite(n int) {
	if m == nil {
		return
	}
	m.ep.LockUser()
	defer m.ep.UnlockUser()
	if m.probe != nil && *m.queued+n+windowMargin > int(m.state.SndWnd) {
		*field[tcp.TCPProbeFunc](m.ep, probeField), m.probe = m.probe, nil
	}
}

// A Sender is the sending side of a connection under this package's control.
type Sender struct {
	state *tcp.TCPSenderState
	stats *tcp.Stats
	// The endpoint's counters, as they were last seen.
	timeouts, sent, resent uint64
	timedOut               bool // gVisor is sending everything again
	probing                bool // the peer's window is closed, so a timeout is only a probe
	recovery               recovery
	cwnd                   int // gVisor's window after the last segment
	sampler                sampler
	control                control
	window                 atomic.Int64
}

// Attach takes control of a connected endpoint. A probe that the stack has is still called.
func Attach(ep *tcp.Endpoint) *Sender {
	s := &Sender{stats: ep.Stats().(*tcp.Stats), control: newControl()}
	ep.LockUser()
	defer ep.UnlockUser()
	s.state = field[tcp.TCPSenderState](ep, senderField)
	if s.state == nil {
		return s // it was reset in its handshake
	}
	s.sampler.delivered, s.cwnd = s.state.SndUna, s.state.SndCwnd
	s.resent = s.stats.SendErrors.Retransmits.Value() // repeated SYNs count, too
	probe := field[tcp.TCPProbeFunc](ep, probeField)
	next := *probe
	*probe = func(state *tcp.TCPEndpointState) {
		s.observe(state)
		if next != nil {
			next(state)
		}
	}
	return s
}

// Window returns how many bytes may be in flight, or 0 before the first acknowledgement. Safe for concurrent use.
func (s *Sender) Window() int64 { return s.window.Load() }

// observe is the endpoint's probe. After each received segment, it updates the measurements and the recovery, and
// overwrites gVisor's window.
func (s *Sender) observe(state *tcp.TCPEndpointState) {
	snd, sacked := s.state, state.SACK.ReceivedBlocks
	if n := s.stats.SendErrors.Timeouts.Value(); n != s.timeouts {
		s.timeouts = n
		s.timedOut = true
		s.recovery = recovery{}
		s.sampler.forget()
		if !s.probing {
			s.control.timedOut()
		}
	}
	s.probing = snd.SndWnd == 0
	s.timedOut = s.timedOut && !snd.FastRecovery.Last.LessThan(snd.SndUna)
	recovered := s.recovery.on
	s.recovery.update(snd, sacked)
	a := ack{at: state.SegTime, highest: snd.SndUna, delivered: snd.SndUna, next: snd.SndNxt, resent: s.recovery.resent}
	for _, b := range sacked {
		a.highest = b.End
		a.delivered.UpdateForward(b.Start.Size(b.End))
	}
	acked := s.packets(s.sampler.delivered, a.delivered)
	if a.delivered != s.sampler.delivered {
		s.measure(a, acked)
	}
	if s.recovery.on {
		s.recovery.steer(snd, sacked, s.packets(a.highest, a.next))
	} else if !s.timedOut {
		snd.FastRecovery.Last = snd.SndUna - 2 // or gVisor waits for its timeout if the next byte is lost
	}
	s.apply(a, acked, recovered || s.recovery.on)
}

// packets returns how many full segments are between two bytes, rounded up.
func (s *Sender) packets(from, to seqnum.Value) int {
	return (max(0, int(int32(to-from))) + s.state.MaxPayloadSize - 1) / s.state.MaxPayloadSize
}

// measure tells the control what an acknowledgement shows.
func (s *Sender) measure(a ack, acked int) {
	snd := s.state
	sent := s.stats.SegmentsSent.Value()
	resent := s.stats.SendErrors.Retransmits.Value()
	flight := max(s.packets(s.sampler.delivered, a.next), int(sent-s.sent)) // small segments fill a window, too
	flight = min(flight, max(s.cwnd, snd.SndCwnd))
	s.control.count(acked, int(resent-s.resent), flight, a.at.Sub(s.sampler.last))
	s.sent, s.resent = sent, resent
	start, endsRound, ok := s.sampler.add(a, s.control.minRTT)
	if !ok {
		return
	}
	s.control.sample(a.at.Sub(start.at), s.packets(start.delivered, a.delivered), endsRound)
	if s.recovery.on && !start.resent.LessThan(snd.SndUna) {
		// Data that was sent after a retransmission has arrived, but the retransmission has not. gVisor would wait for
		// its timeout.
		s.recovery.resent = snd.SndUna - 1
		s.sampler.forgetResent(s.recovery.resent)
	}
}

// apply replaces the window that gVisor's Reno has computed with the control's. If gVisor's window is smaller, as after
// a pause or a timeout, it grows to the control's by slow start.
func (s *Sender) apply(a ack, acked int, recovering bool) {
	snd, window := s.state, s.control.window
	snd.Ssthresh, snd.SndCAAckCount = s.control.threshold(), 0
	if snd.FastRecovery.Active {
		// The acknowledgement that ends a recovery makes gVisor count too few packets in flight. It then takes the
		// threshold for its window, so a low one prevents a burst.
		snd.Ssthresh = min(window, tcp.InitialCwnd)
	} else if !s.timedOut {
		snd.Outstanding = s.packets(a.delivered, a.next) // gVisor would count those that have overtaken a lost one
	}
	if recovering {
		// A hole can fill the peer's window. What was not used meanwhile must not be sent all at once.
		snd.SndCwnd = min(s.cwnd+acked, snd.Outstanding+max(window/4, minAhead))
	}
	s.cwnd = min(snd.SndCwnd, window)
	snd.SndCwnd = s.cwnd
	s.window.Store(int64(s.cwnd) * int64(snd.MaxPayloadSize))
}
