package netstack

import (
	"bytes"
	"net/netip"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"github.com/meshswarm/meshswarm/internal/budget"
)

// TestShrunkWindow: a segment is lost, and the peer's window becomes too small for it. The segment is sent again,
// although no window update follows.
func TestShrunkWindow(t *testing.T) {
	oneProcessor(t)
	for name, c := range map[string]struct {
		addrs   [2]netip.AddrPort
		windows []uint16 // what the peer announces after the loss, in units of 256 bytes
		end     func(*stackConn) error
		local   bool
	}{
		"IPv4":                {addrs: wireIPv4, windows: []uint16{1}},
		"IPv6":                {addrs: wireIPv6, windows: []uint16{1}},
		"closed, then opened": {addrs: wireIPv4, windows: []uint16{0, 1}},
		"with a local task":   {addrs: wireIPv4, windows: []uint16{1}, local: true},
		"after CloseWrite":    {addrs: wireIPv4, windows: []uint16{1}, end: (*stackConn).CloseWrite},
		"after Close":         {addrs: wireIPv4, windows: []uint16{1}, end: (*stackConn).Close},
	} {
		t.Run(name, func(t *testing.T) {
			w := newStackWire(t, c.addrs)
			defer w.close()
			chosenFlaw(t)(w.stacks[0])
			conns := w.connectPlain()
			if c.local {
				conns[0].withLocalTask()
				w.announce(conns[1], 8)
				w.run(time.Second)
			} else {
				conns[0].followPath()
				conns[1].followPath()
			}
			w.carry = func(int, header.TCP) (time.Duration, bool) { return 0, false }
			sent := lossData[:1000]
			if _, err := conns[0].Write(sent); err != nil {
				t.Fatal(err)
			}
			if c.end != nil {
				if err := c.end(conns[0]); err != nil {
					t.Fatal(err)
				}
			}
			for _, window := range c.windows {
				w.announce(conns[1], window)
				w.run(5 * time.Second)
			}
			w.carry = func(int, header.TCP) (time.Duration, bool) { return time.Millisecond, true }
			w.run(time.Minute)
			got := make([]byte, 2*len(sent))
			if n, err := conns[1].tryRead(got); !bytes.Equal(got[:n], sent) {
				t.Errorf("%d of %d bytes have arrived (%v)\n%s", n, len(sent), err, w.senders())
			}
		})
	}
}

// announce makes the second stack acknowledge what it has, with a window that it does not have. Nothing else arrives.
func (w *stackWire) announce(c *stackConn, window uint16) {
	w.t.Helper()
	announced := false
	w.carry = func(from int, segment header.TCP) (time.Duration, bool) {
		announced = announced || from == 1
		segment.SetWindowSize(window)
		return time.Millisecond, from == 1
	}
	// A stack acknowledges at once if its buffer grows from nothing.
	o := c.ep.SocketOptions()
	size := o.GetReceiveBufferSize()
	o.SetReceiveBufferSize(1, false)
	o.SetReceiveBufferSize(size, true)
	if !announced {
		w.t.Fatal("the stack has sent no acknowledgement")
	}
}

// TestRoundedWindow: the same happens between two nodes with a slow reader, and needs only two losses: that of the
// segment that fills the window, and that of the window update. How far the window is rounded down depends on the
// sizes of the segments, so the test tries several.
func TestRoundedWindow(t *testing.T) {
	oneProcessor(t)
	for first := 1; first < 1340; first += 32 {
		w := newStackWire(t, wireIPv4)
		chosenFlaw(t)(w.stacks[0])
		w.stacks[1].buffers.budget = budget.New(0)
		conns := w.connect()
		var edge uint32 // of the reader's window
		lost, dark := false, false
		w.carry = func(from int, s header.TCP) (time.Duration, bool) {
			if from == 1 {
				edge = s.AckNumber() + uint32(s.WindowSize())<<8
			} else if !lost && s.SequenceNumber()+uint32(len(s.Payload())) == edge {
				lost = true
				return 0, false
			}
			return time.Millisecond, !dark
		}
		reader := &lossEnd{conn: conns[1]}
		const total = 32 << 10
		conns[0].ep.SocketOptions().SetSendBufferSize(total, false)
		for _, part := range [][]byte{lossData[:first], lossData[first:total]} {
			if _, err := conns[0].ep.Write(bytes.NewReader(part), tcpip.WriteOptions{}); err != nil {
				t.Fatal(err)
			}
			w.run(10 * tcp.MinRTO)
		}
		for dark = true; reader.read < total && w.clock.Elapsed() < standstill; w.run(time.Second) {
			if err := reader.receive(); err != nil {
				t.Fatal(err)
			}
			dark = false
		}
		if !lost || reader.read < total {
			t.Errorf("first segment of %d bytes: lost %t, %d of %d bytes have arrived\n%s", first, lost, reader.read,
				total, w.senders())
		}
		w.close()
	}
}

// TestAnswerBehindClosedWindow: a peer does not read, and has dropped the last segment, for which its window had room
// before. It can still send more than its first congestion window.
func TestAnswerBehindClosedWindow(t *testing.T) {
	oneProcessor(t)
	w := newStackWire(t, wireIPv4)
	defer w.close()
	conns := w.connect()
	w.run(time.Second)
	w.carry = func(int, header.TCP) (time.Duration, bool) { return 0, false }
	if _, err := conns[0].Write(lossData[:100]); err != nil {
		t.Fatal(err)
	}
	w.announce(conns[1], 0)
	w.run(10 * time.Millisecond)
	var ignored, next uint32
	w.carry = func(from int, segment header.TCP) (time.Duration, bool) {
		if from == 1 {
			segment.SetWindowSize(0)
			next = segment.AckNumber()
		} else if segment.SequenceNumber() != next || len(segment.Payload()) > 0 {
			ignored++
			return 0, false // as a receiver with a closed window does
		}
		return time.Millisecond, true
	}
	conns[1].ep.SocketOptions().SetSendBufferSize(eagerBuffer, false)
	if _, err := conns[1].Write(lossData[:96<<10]); err != nil {
		t.Fatal(err)
	}
	w.run(time.Second)
	if n := conns[1].unacknowledged(); n > 0 {
		t.Errorf("%d bytes are unacknowledged, and %d segments were ignored\n%s", n, ignored, w.senders())
	}
}
