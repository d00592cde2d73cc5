package netstack

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
)

var (
	lossSeeds = flag.Int("seeds", 0, "runs of TestStackUnderLoss; 0: 40, in make test-long 200")
	lossFirst = flag.Uint64("seed", 1, "first seed of TestStackUnderLoss and TestAnyPackets")
	lossFlaw  = flag.String("flaw", "", "rack or shrunk: takes a remedy away, so that tests of loss and windows fail")
)

// stackFlaws undo what keeps a node's stack from standing still.
var stackFlaws = map[string]func(*ipStack){
	"": func(*ipStack) {},
	"rack": func(ip *ipStack) {
		rack := tcpip.TCPRACKLossDetection
		_ = ip.SetTransportProtocolOption(tcp.ProtocolNumber, &rack)
	},
	"shrunk": func(ip *ipStack) { ip.windows.close() },
}

func chosenFlaw(t *testing.T) func(*ipStack) {
	t.Helper()
	flaw, ok := stackFlaws[*lossFlaw]
	if !ok {
		t.Fatalf("there is no flaw %q", *lossFlaw)
	}
	return flaw
}

// TestStackUnderLoss: whichever segments, acknowledgements and window updates are lost, and however slowly the ends
// read, all bytes and both FINs arrive.
func TestStackUnderLoss(t *testing.T) {
	oneProcessor(t)
	flaw := chosenFlaw(t)
	failed := 0
	seeds := cmp.Or(*lossSeeds, skiptest.Rounds(40, 200))
	for i := range uint64(seeds) {
		if err := runUnderLoss(t, *lossFirst+i, flaw); err != nil {
			t.Errorf("seed %d: %v", *lossFirst+i, err)
			failed++
		}
	}
	t.Logf("%d of %d runs failed", failed, seeds)
}

// TestStackUnderLossFindsStalls: the runs of TestStackUnderLoss find both ways in which gVisor's sender is left without
// a timer. If one is no longer found after an update of gVisor, its remedy may be superfluous. The search
// starts at a seed that is known to show it; about one in 500 and one in 2,000 do.
func TestStackUnderLossFindsStalls(t *testing.T) {
	oneProcessor(t)
	for name, first := range map[string]uint64{"rack": 2506, "shrunk": 487} {
		t.Run(name, func(t *testing.T) {
			for seed := first; seed < first+20000; seed++ {
				err := runUnderLoss(t, seed, stackFlaws[name])
				if err != nil && strings.Contains(err.Error(), "timers []") {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Error("no connection stood still")
		})
	}
}

// standstill is longer than gVisor's retransmissions take until it gives up.
const standstill = 30 * time.Minute

// lossData is what the ends send: random bytes, so that bytes in the wrong place are noticed.
var lossData = func() []byte {
	b := make([]byte, 400<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// runUnderLoss runs one connection to its end. The seed decides about the network, the buffers and the two programs.
func runUnderLoss(t *testing.T, seed uint64, flaw func(*ipStack)) error {
	r := rand.New(rand.NewPCG(seed, seed))
	w := newStackWire(t, oneOf(r, wireIPv4, wireIPv4, wireIPv6))
	defer w.close()
	for _, ip := range w.stacks {
		flaw(ip)
		ip.buffers.budget = budget.New(oneOf[int64](r, 1<<30, 0)) // without a budget, buffers stay small
	}
	w.carry = lossyPath(r, &w.clock)
	var ends [2]*lossEnd
	for i, c := range w.connect() {
		ends[i] = &lossEnd{
			conn: c, clock: &w.clock, rand: r,
			total: 1 + r.IntN(len(lossData)),
			ahead: len(lossData),
			chunk: oneOf(r, 1000, 16<<10, 63<<10),
			pause: oneOf(r, 0, 0, 20*time.Millisecond, 2*time.Second),
		}
	}
	switch r.IntN(3) {
	case 0: // one way, so that no data brings a lost window update along
		ends[1].total = 1
	case 1: // requests and answers, so that the last segment of each may be lost
		ends[1].total = ends[0].total
		ends[0].ahead, ends[1].ahead = oneOf(r, 8<<10, 64<<10), 0
	}
	return runEnds(w, ends)
}

// runEnds lets both programs work until each has read the other's FIN.
func runEnds(w *stackWire, ends [2]*lossEnd) error {
	var timerless error
	watchTimers(w, func(sender string) { timerless = fmt.Errorf("only its peer has woken %s", sender) })
	for moved, last := 0, w.clock.Elapsed(); ; {
		if err := errors.Join(ends[0].work(), ends[1].work()); err != nil {
			return fmt.Errorf("after %s: %w\n%s", w.clock.Elapsed(), err, w.senders())
		}
		if ends[0].ended && ends[1].ended {
			break
		}
		if n := ends[0].read + ends[1].read; n > moved {
			moved, last = n, w.clock.Elapsed()
		}
		w.step()
		if w.clock.Elapsed()-last > standstill {
			return fmt.Errorf("the connection stands still since %s\n%s", last, w.senders())
		}
	}
	if ends[0].read != ends[1].total || ends[1].read != ends[0].total {
		return errors.New("bytes are missing at the end")
	}
	return timerless
}

// watchTimers reports a sender that has unacknowledged data, and no timer for a second. A segment of the peer may still
// wake it, but that segment could have been lost, too.
func watchTimers(w *stackWire, report func(sender string)) {
	const looks = 5
	var seen map[string]int
	var look func()
	look = func() {
		now := make(map[string]int)
		for sender := range strings.Lines(w.senders()) {
			if strings.Contains(sender, "timers []") {
				now[sender] = seen[sender] + 1
				if now[sender] == looks {
					report(sender)
				}
			}
		}
		seen = now
		w.clock.AfterFunc(time.Second/(looks-1), look)
	}
	look()
}

// lossyPath returns a stackWire's carry for a random path.
func lossyPath(r *rand.Rand, clock *netstacktest.Clock) func(int, header.TCP) (time.Duration, bool) {
	loss := [2]float64{oneOf(r, 0.01, 0.05, 0.15), oneOf(r, 0.01, 0.05, 0.15)}
	outage := oneOf(r, 0, time.Microsecond) // after a loss; it takes the rest of a burst
	latency := oneOf(r, 50*time.Microsecond, time.Millisecond, 30*time.Millisecond)
	gap := oneOf(r, 0, 10*time.Microsecond) // between segments; without one, a burst gets one acknowledgement
	late := oneOf(r, 0, 0, 0.05)            // the share that others overtake
	var sent, back [2]time.Duration
	return func(from int, _ header.TCP) (time.Duration, bool) {
		now := clock.Elapsed()
		if r.Float64() < loss[from] {
			back[from] = now + outage
			return 0, false
		}
		sent[from] = max(sent[from]+gap, now)
		delay := latency + sent[from] - now
		if r.Float64() < late {
			delay += time.Duration(r.Int64N(int64(5 * time.Millisecond)))
		}
		return delay, now >= back[from]
	}
}

// lossEnd is the program at one end of a connection.
type lossEnd struct {
	conn  *stackConn
	clock tcpip.Clock
	rand  *rand.Rand
	total int           // bytes to write
	ahead int           // how many more than it has read it may have written
	chunk int           // the most that it writes at once
	pause time.Duration // the longest after a read

	written, read int
	pausing       bool
	ended         bool // it has read the FIN
}

// tryRead reads without waiting.
func (c *stackConn) tryRead(b []byte) (int, error) {
	w := tcpip.SliceWriter(b)
	return c.readTo(&w)
}

// work reads and writes as much as it can without waiting.
func (e *lossEnd) work() error {
	if err := e.receive(); err != nil {
		return err
	}
	for limit := min(e.total, e.read+e.ahead); e.written < limit; {
		e.conn.growSendBuffer(e.chunk)
		n, err := e.conn.ep.Write(bytes.NewReader(lossData[e.written:min(e.written+e.chunk, limit)]),
			tcpip.WriteOptions{})
		if _, full := err.(*tcpip.ErrWouldBlock); full {
			return nil
		} else if err != nil {
			return fmt.Errorf("write: %s", err)
		}
		e.written += int(n)
		if e.written == e.total {
			return e.conn.CloseWrite()
		}
	}
	return nil
}

func (e *lossEnd) receive() error {
	chunk := chunks.Get().(*[]byte)
	defer chunks.Put(chunk)
	for !e.pausing && !e.ended {
		n, err := e.conn.tryRead(*chunk)
		switch {
		case errors.Is(err, errWouldBlock):
			return nil
		case errors.Is(err, io.EOF):
			e.ended = true
			return nil
		case err != nil:
			return err
		case !bytes.HasPrefix(lossData[e.read:], (*chunk)[:n]):
			return fmt.Errorf("wrong bytes after %d", e.read)
		}
		e.read += n
		if e.pause > 0 {
			e.pausing = true
			e.clock.AfterFunc(time.Duration(e.rand.Int64N(int64(e.pause))), func() { e.pausing = false })
		}
	}
	return nil
}
