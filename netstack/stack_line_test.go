package netstack

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"
)

// testLine is a line between the stacks of a stackWire. It holds about 140 packets.
type testLine struct {
	loss  float64
	queue time.Duration // the longest wait; later packets are dropped
	// relayed makes a lost packet arrive a round trip later, and those behind it wait, as in a relay's TCP connection.
	relayed bool
	// lose may lose more segments of the first stack.
	lose func(header.TCP) bool

	sent, dropped int
}

const (
	lineRate     = 40e6 / 8 // bytes a second
	lineRTT      = 40 * time.Millisecond
	lineOverhead = 80 // bytes for each packet: WireGuard, and IP twice
)

func (l *testLine) lay(w *stackWire) {
	r := rand.New(rand.NewPCG(1, 2))
	var free, held [2]time.Duration
	w.carry = func(from int, s header.TCP) (time.Duration, bool) {
		now := w.clock.Elapsed()
		l.sent += 1 - from
		if free[from]-now > l.queue {
			l.dropped++
			return 0, false
		}
		free[from] = max(free[from], now) + time.Duration(len(s)+lineOverhead)*time.Second/lineRate
		lost := r.Float64() < l.loss || (from == 0 && l.lose != nil && l.lose(s))
		if lost && l.relayed {
			held[from], lost = free[from]+lineRTT, false
		}
		return max(free[from], held[from]) - now + lineRTT/2, !lost
	}
}

// sendFor sends as much as possible over each connection, and returns their shares of the line's rate. The first second
// does not count.
func sendFor(w *stackWire, d time.Duration, conns ...[2]*stackConn) []float64 {
	shares := make([]float64, len(conns))
	for start := w.clock.Elapsed() + time.Second; w.clock.Elapsed() < start+d; w.step() {
		for i, c := range conns {
			for c[0].ep.Readiness(waiter.WritableEvents) != 0 {
				c[0].growSendBuffer(streamBatch)
				if _, err := c[0].ep.Write(bytes.NewReader(lossData[:streamBatch]), tcpip.WriteOptions{}); err != nil {
					w.t.Fatal(err)
				}
			}
			if n, _ := c[1].readTo(io.Discard); w.clock.Elapsed() > start {
				shares[i] += float64(n) / lineRate / d.Seconds()
			}
		}
	}
	return shares
}

func timeouts(c *stackConn) uint64 { return c.ep.Stats().(*tcp.Stats).SendErrors.Timeouts.Value() }

// loseTwice loses the segment after the first 2,000, and then its first retransmission.
func loseTwice() func(header.TCP) bool {
	var count, lost int
	var seq uint32
	return func(s header.TCP) bool {
		count++
		if count == 2000 {
			seq = s.SequenceNumber()
		}
		if count < 2000 || s.SequenceNumber() != seq {
			return false
		}
		lost++
		return lost <= 2
	}
}

// A connection between nodes fills a line that loses packets, and does not flood one with a short queue. Headers take
// 8 % of the line. The time is the test's.
//
//test:tags unraced
func TestLineIsFilled(t *testing.T) {
	// With a short queue the window grows slowly, so a short run would only show where slow start has happened to end.
	const short, long = 2 * time.Second, 8 * time.Second

	oneProcessor(t)
	for name, tc := range map[string]struct {
		line     testLine
		share    float64
		mostDrop float64
		span     time.Duration
	}{
		"no loss":                  {testLine{queue: lineRTT}, 0.9, 0.01, short},
		"0.1 % lost":               {testLine{queue: lineRTT, loss: 0.001}, 0.85, 0.01, short},
		"1 % lost":                 {testLine{queue: lineRTT, loss: 0.01}, 0.8, 0.01, short},
		"a retransmission is lost": {testLine{queue: lineRTT, lose: loseTwice()}, 0.85, 0.01, short},
		"5 % lost, relayed":        {testLine{queue: 10 * lineRTT, loss: 0.05, relayed: true}, 0.8, 0.01, short},
		"a queue of 2 ms":          {testLine{queue: 2 * time.Millisecond}, 0.6, 0.05, long},
	} {
		t.Run(name, func(t *testing.T) {
			w := newStackWire(t, wireIPv4)
			defer w.close()
			tc.line.lay(w)
			c := w.connect()
			w.clock.AfterFunc(time.Second, func() { tc.line.sent, tc.line.dropped = 0, 0 })
			share, drop := sendFor(w, tc.span, c)[0], float64(tc.line.dropped)/float64(tc.line.sent)
			t.Logf("%.2f of the line, %.3f dropped by its queue, %d timeouts", share, drop, timeouts(c[0]))
			if share < tc.share || drop > tc.mostDrop || (tc.line.queue >= lineRTT && timeouts(c[0]) > 0) {
				t.Errorf("want at least %.2f, at most %.3f, and no timeout with a long queue", tc.share, tc.mostDrop)
			}
		})
	}
}

// A reader that pauses says nothing about the line: afterwards slow start brings the window back.
func TestLineAfterPause(t *testing.T) {
	oneProcessor(t)
	w := newStackWire(t, wireIPv4)
	defer w.close()
	(&testLine{queue: lineRTT}).lay(w)
	c := w.connect()
	sendFor(w, 0, c)
	for timeouts(c[0]) < 8 { // probes of the closed window
		_, _ = c[0].ep.Write(bytes.NewReader(lossData), tcpip.WriteOptions{})
		w.run(lineRTT)
	}
	sendFor(w, 10*lineRTT-time.Second, c)
	got, want := c[0].sender.Window(), int64(lineRate*lineRTT.Seconds()*3/4)
	if got < want {
		t.Errorf("a window of %d bytes ten round trips after the pause, want %d", got, want)
	}
}

// A connection between nodes leaves Reno its share of a line, whichever was there first.
//
//test:tags unraced
func TestLineIsShared(t *testing.T) {
	oneProcessor(t)
	for first, name := range []string{"ours first", "Reno first"} {
		t.Run(name, func(t *testing.T) {
			w := newStackWire(t, wireIPv4)
			defer w.close()
			(&testLine{queue: lineRTT}).lay(w)
			ours := w.connect()
			for i, a := range w.addrs {
				w.addrs[i] = netip.AddrPortFrom(a.Addr(), a.Port()+1)
			}
			both := [][2]*stackConn{ours, w.connectPlain()}
			both[1][1].buffers.followPath()
			sendFor(w, 0, both[first])
			shares := sendFor(w, 8*time.Second, both...)
			t.Logf("ours %.2f, Reno %.2f", shares[0], shares[1])
			if min(shares[0], shares[1]) < 0.25 {
				t.Error("want at least 0.25 for each")
			}
		})
	}
}
