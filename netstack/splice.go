package netstack

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// chunkSize is the size of the largest datagram.
const chunkSize = 64 << 10

// streamBatch is the most that a splice moves in one step, in bytes. Each step costs system calls and wakes other
// threads. It fits into four super-packets; a little more would add a small one.
const streamBatch = 4 * 63 << 10

// chunks are buffers for datagrams. A socket has one only while data is being copied, so idle ones need none.
var chunks = sync.Pool{New: func() any { b := make([]byte, chunkSize); return &b }}

// duplex is one side of a splice. Data goes straight between its buffers and those of the other side, of which one is
// in the stack.
type duplex interface {
	net.Conn
	CloseWrite() error
	// abort resets the connection: the peer gets a RST instead of the end of the data. It may be called at any time,
	// and more than once.
	abort()
	// available waits for data, and returns how many bytes Read has at once. It returns io.EOF at the end of the data,
	// and errIdle if there was none for idleAfter and the connection is a sleeper.
	available() (int, error)
	// take waits for room, and sends up to n bytes that are available in src. It returns how many.
	take(src duplex, n int) (int, error)
}

// idleAfter is how long a direction of a connection may have no data before its goroutine ends. The next data starts a
// new one. For connections of the host it is between half of that and all.
var idleAfter = 2 * time.Second

// errIdle means that there was no data for idleAfter.
var errIdle = errors.New("nothing came for a while")

// sleeper is a duplex that can wait for data without a goroutine.
type sleeper interface {
	// sleep calls ready once, in a new goroutine, when there is data, an end or an error to read.
	sleep(p *poller, ready func())
}

// spliced is a pair of connections that are joined.
type spliced struct {
	a, b    duplex
	poller  *poller
	traffic *counters
	halves  atomic.Int32 // the directions that have not ended
	done    func()
}

// half is one direction of them.
type half struct {
	*spliced
	dst, src duplex
	note     func(ended bool)
}

// splice copies between a and b in both directions until both have ended. Then it closes both and calls done. It does
// not wait for that. The end of one direction becomes a half-close, and an error of either side a reset of both. splice
// calls note after each piece of data from b to a (false), and after b's end (true). traffic, which may be nil, counts
// the data with a as the client.
func (r *proxyRun) splice(a, b duplex, traffic *counters, note func(ended bool), done func()) {
	s := &spliced{a: a, b: b, poller: &r.poller, traffic: traffic, done: done}
	s.halves.Store(2)
	go (&half{s, a, b, note}).run()
	go (&half{s, b, a, func(bool) {}}).run()
}

func (h *half) run() {
	for {
		n, err := h.src.available()
		if errors.Is(err, errIdle) {
			h.src.(sleeper).sleep(h.poller, h.run)
			return
		}
		if err == nil {
			n, err = h.dst.take(h.src, n)
		}
		switch {
		case err == nil:
			h.traffic.addData(n, h.src == h.a)
			h.note(false)
			continue
		case errors.Is(err, io.EOF):
			if h.dst.CloseWrite() != nil {
				h.dst.abort()
				h.src.abort()
			}
			h.note(true)
		default:
			h.dst.abort()
			h.src.abort()
		}
		h.end()
		return
	}
}

func (h *half) end() {
	if h.halves.Add(-1) == 0 {
		_ = h.a.Close()
		_ = h.b.Close()
		h.done()
	}
}
