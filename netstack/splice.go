package netstack

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/tcpconn"
)

// chunkSize is the size of the largest datagram.
const chunkSize = 64 << 10

// streamBatch is the most that a splice moves in one step, in bytes. Each step costs system calls and wakes other
// threads. It fits into four super-packets; a little more would add a small one.
const streamBatch = 4 * 63 << 10

// chunks are buffers for datagrams. A socket has one only while data is being copied, so idle ones need none.
var chunks = sync.Pool{New: func() any { b := make([]byte, chunkSize); return &b }}

// duplex is one side of a splice. Data moves straight between the buffers of the two sides, at least one of which is a
// stackConn or a kernelConn.
type duplex interface {
	net.Conn
	CloseWrite() error
	// abort resets the connection: the peer gets a RST instead of the end of the data. It may be called at any time,
	// and more than once.
	abort()
	// available waits for data, and returns how many bytes Read has at once. It returns io.EOF at the end of the data,
	// and errIdle if there was none for idleAfter and the connection is a sleeper. A reset is an error that follows the
	// data, even if a write has reported it already.
	available() (int, error)
	// take waits for room, and sends up to n bytes that are available in src. It returns how many. It calls
	// waits before it waits, unless both connections are kernel sockets.
	take(src duplex, n int, waits func()) (int, error)
	// unacknowledged returns how many written bytes the peer has yet to acknowledge. The end of the data counts as one.
	// It returns 0 if the connection is broken.
	unacknowledged() int
}

// idleAfter is how long a direction of a connection may have no data before its goroutine ends. The next data starts a
// new goroutine. For connections of the host, the time varies between half of idleAfter and all of it.
var idleAfter = 2 * time.Second

// errIdle means that there was no data for idleAfter.
var errIdle = errors.New("nothing came for a while")

// sleeper is a duplex that can wait for data without a goroutine.
type sleeper interface {
	// sleep calls ready once when there is data, an end or an error to read. ready must not wait, nor use the
	// connection.
	sleep(p *poller, ready func())
	// Quiet reports whether there is nothing of that now.
	Quiet() bool
}

// spliced is a pair of connections that are joined.
type spliced struct {
	a, b    duplex
	proxy   *proxyRun
	traffic *counters
	users   atomic.Int32 // the directions that have not ended, and the resets that wait
	done    func()

	// The task's keepalives are watched once a direction has been idle, so short connections cost nothing.
	watched sync.Once
	unwatch func()
}

// half is one direction of a spliced pair.
type half struct {
	*spliced
	dst, src duplex
	note     func(ended bool)
	reverse  *half
	memory   backlogMemory
	place    crowdPlace
	waits    func() // beforeWait, so that no step allocates it

	moved  atomic.Int64 // bytes
	ended  atomic.Bool
	broken atomic.Bool // src was reset or has timed out
}

// The arguments of half.note.
const (
	noteData = false
	noteEnd  = true
)

// splice copies between a and b in both directions until both have ended. Then it closes both and calls done. It does
// not wait for that. The end of one direction becomes a half-close, and an error of one side a reset of the other, once
// that has received the earlier data. splice calls note after each piece of data from b to a, and after b's end.
// traffic, which may be nil, counts the data with a as the client. b leads to the task. Data that has to wait is
// charged to the service and the client of owner.
func (r *proxyRun) splice(a, b duplex, owner budget.Claim, traffic *counters, note func(ended bool), done func()) {
	r.ip.buffers.reclaimIfScarce()
	s := &spliced{a: a, b: b, proxy: r, traffic: traffic, done: done}
	s.users.Store(2)
	toA := &half{spliced: s, dst: a, src: b, note: note}
	toB := &half{spliced: s, dst: b, src: a, note: func(bool) {}, reverse: toA}
	toA.reverse = toB
	for _, h := range [...]*half{toA, toB} {
		h.memory = newBacklogMemory(r.proxy.budget, owner, h.dst, h.src)
		h.place = crowdPlace{crowd: r.crowd, service: owner.Service, run: h.run}
		h.waits = h.beforeWait
		h.place.wake()
	}
}

// run copies from src to dst until the direction ends. If src is idle, it returns, and is called again when data
// arrives.
func (h *half) run() {
	for {
		if h.mustSleep() {
			h.sleep()
			return
		}
		n, err := h.src.available()
		switch {
		case err == nil:
			h.move(n)
			h.place.endTurn()
			continue
		case errors.Is(err, errIdle):
			h.memory.rest()
			h.sleep()
			return
		case errors.Is(err, io.EOF):
			if h.reverse.broken.Load() || h.dst.CloseWrite() != nil { // no clean end after discarded data
				h.reverse.fail()
			}
			h.note(noteEnd)
			h.ended.Store(true)
		default:
			h.ended.Store(true)
			h.fail()
		}
		h.memory.release()
		h.place.leave()
		h.release()
		return
	}
}

// mustSleep reports whether the source has no data, and there is no memory for a goroutine that waits for more.
func (h *half) mustSleep() bool {
	src, canSleep := h.src.(sleeper)
	if !canSleep || h.memory.copies() {
		h.place.endTurn() // they may wait without notice
	}
	if h.place.lingers || !canSleep || !src.Quiet() {
		return false
	}
	h.place.endTurn()
	return !h.place.linger() && !h.memory.paysForTransfer()
}

// sleep has run called again when there is data. The caller must not use h afterwards.
func (h *half) sleep() {
	h.place.leave()
	h.watched.Do(func() { h.unwatch = h.proxy.relayProbes(h.b, h.a) })
	h.src.(sleeper).sleep(&h.proxy.poller, h.place.wake)
}

// beforeWait is called when data has to wait for room.
func (h *half) beforeWait() {
	h.place.endTurn()
	h.memory.pay()
}

// move passes on up to n available bytes. It discards them if dst is broken, because a client may not read its answer
// before it has written its whole request.
func (h *half) move(n int) {
	if h.reverse.broken.Load() {
		if _, err := copyAvailable(io.Discard, h.src, n); err != nil {
			h.src.abort()
		}
		return
	}
	n, err := h.dst.take(h.src, h.memory.piece(n), h.waits)
	if err != nil {
		h.reverse.fail()
		return
	}
	h.moved.Add(int64(n))
	h.traffic.addData(n, h.src == h.a)
	h.note(noteData)
}

// fail resets both connections after src has broken. It first lets dst deliver what src had received, because a server
// that refuses an upload sends its answer just before the reset. Only a direction that still runs may call fail.
func (h *half) fail() {
	if h.broken.Swap(true) {
		return
	}
	h.users.Add(1)
	go func() {
		defer h.release()
		h.flush()
		h.dst.abort()
		h.src.abort()
	}()
}

// flush waits until the direction has ended and its data is acknowledged, or has made no progress for clientLinger.
func (h *half) flush() {
	tcpconn.Await(func() (delivered int64, done bool) {
		ended := h.ended.Load()
		left := h.dst.unacknowledged()
		return h.moved.Load() - int64(left), ended && left == 0
	})
}

func (s *spliced) release() {
	if s.users.Add(-1) != 0 {
		return
	}
	if s.unwatch != nil {
		s.unwatch()
	}
	_ = s.a.Close()
	_ = s.b.Close()
	s.done()
}
