package netstack

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"

	"github.com/meshswarm/meshswarm/netstack/congestion"
)

// stackConn is a TCP connection of the gVisor stack.
type stackConn struct {
	*gonet.TCPConn
	ep      *tcp.Endpoint
	wq      *waiter.Queue
	buffers connBuffers
	flight  congestion.Flight
	sender  *congestion.Sender // nil if the peer is a task of this node
	muted   *congestion.Muted  // nil unless the peer is a task of this node
	taken   payload            // reused by take
	alarm   *alarm             // nil until the reader has slept
	closed  func()             // optional; called at each Close and abort
}

func newStackConn(all *stackBuffers, wq *waiter.Queue, ep tcpip.Endpoint) *stackConn {
	c := &stackConn{TCPConn: gonet.NewTCPConn(wq, ep), ep: ep.(*tcp.Endpoint), wq: wq}
	c.flight = congestion.FlightOf(c.ep)
	c.buffers.init(all, c.ep)
	return c
}

// followPath prepares a new connection with another node for delay and loss: its window and buffers follow the path.
func (c *stackConn) followPath() {
	c.sender = congestion.Attach(c.ep)
	c.buffers.followPath()
}

// withLocalTask prepares a new connection with a task of this node. It hides the connection from shrunkWindows, which
// costs a copy of the TCP state for each segment, until a write comes close to the end of the task's window.
func (c *stackConn) withLocalTask() *stackConn {
	c.muted = c.flight.Mute()
	return c
}

// growSendBuffer enlarges the send buffer for a write of n bytes, as far as the path can use it. Only the writer calls
// it.
func (c *stackConn) growSendBuffer(n int) {
	c.muted.BeforeWrite(n)
	most := min(int64(n)*windowsInBuffer, localSendBuffer)
	if c.sender != nil {
		most = min(max(c.sender.Window()*windowsInBuffer, eagerBuffer), maxTCPBuffer)
	}
	c.buffers.beforeWrite(n, most, c.flight)
}

// Write implements net.Conn. It writes a buffer's worth at a time, so that the buffer can grow in between.
func (c *stackConn) Write(b []byte) (written int, err error) {
	for {
		rest := b[written:]
		c.growSendBuffer(len(rest))
		n, err := c.TCPConn.Write(rest[:min(int64(len(rest)), c.ep.SocketOptions().GetSendBufferSize())])
		written += n
		if err != nil || written == len(b) {
			return written, err
		}
	}
}

// Read implements net.Conn. Data that arrived before a reset can still be read, and an error follows it.
func (c *stackConn) Read(b []byte) (int, error) {
	n, err := c.TCPConn.Read(b)
	if err == io.EOF {
		return 0, c.end()
	}
	c.buffers.afterRead(n)
	return n, err
}

// end returns why there is no more data. gVisor reports a reset only once, perhaps to a writer, and then an ordinary
// end.
func (c *stackConn) end() error {
	if c.ep.EndpointState() == tcp.StateError {
		return &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}
	}
	return io.EOF
}

// unacknowledged implements duplex.
func (c *stackConn) unacknowledged() int { return congestion.Unacknowledged(c.ep) }

// Quiet reports whether a Read would wait: the connection is open, and has no data.
func (c *stackConn) Quiet() bool { return c.ep.Readiness(readEvents) == 0 }

// Close implements net.Conn.
func (c *stackConn) Close() error {
	defer c.release()
	return c.TCPConn.Close()
}

func (c *stackConn) abort() {
	c.ep.Abort()
	c.release()
}

func (c *stackConn) release() {
	c.buffers.release()
	if c.closed != nil {
		c.closed()
	}
}

// Abort implements tcpconn.Resettable.
func (c *stackConn) Abort() { c.abort() }

// Unacknowledged implements tcpconn.Resettable.
func (c *stackConn) Unacknowledged() int { return c.unacknowledged() }

var errWouldBlock = errors.New("no data yet")

// The events after which a read or a write does not block: data or room, an end or an error.
const (
	readEvents  = waiter.ReadableEvents | waiter.EventRdHUp | waiter.EventHUp | waiter.EventErr
	writeEvents = waiter.WritableEvents | waiter.EventHUp | waiter.EventErr
)

// A watch waits for events of a connection.
type watch struct {
	entry waiter.Entry
	ready chan struct{}
	timer *time.Timer
}

var watches = sync.Pool{New: func() any { return &watch{ready: make(chan struct{}, 1), timer: time.NewTimer(0)} }}

// await repeats try after each of the events while it returns errWouldBlock. It returns errIdle after idleAfter.
func (c *stackConn) await(events waiter.EventMask, try func() (int, error)) (int, error) {
	if n, err := try(); err != errWouldBlock {
		return n, err
	}
	w := watches.Get().(*watch)
	defer watches.Put(w)
	w.entry.Init(waiter.ChannelNotifier(w.ready), events)
	c.wq.EventRegister(&w.entry)
	defer c.wq.EventUnregister(&w.entry)
	w.timer.Reset(idleAfter)
	defer w.timer.Stop()
	for {
		if n, err := try(); err != errWouldBlock {
			return n, err
		}
		select {
		case <-w.ready:
		case <-w.timer.C:
			return 0, errIdle
		}
	}
}

// available implements duplex.
func (c *stackConn) available() (int, error) {
	return c.await(readEvents, func() (int, error) {
		for c.ep.Readiness(readEvents) != 0 {
			if n, _ := c.ep.GetSockOptInt(tcpip.ReceiveQueueSizeOption); n > 0 {
				return n, nil
			}
			if _, err := c.readTo(new(tcpip.SliceWriter)); err != nil {
				return 0, err
			}
		}
		return 0, errWouldBlock
	})
}

// readTo passes data to w, which must not wait, until that fails.
func (c *stackConn) readTo(w io.Writer) (int, error) {
	res, err := c.ep.Read(w, tcpip.ReadOptions{})
	switch err.(type) {
	case nil:
		c.buffers.afterRead(res.Count)
		return res.Count, nil
	case *tcpip.ErrBadBuffer: // w has taken nothing
		return 0, nil
	case *tcpip.ErrWouldBlock:
		return 0, errWouldBlock
	case *tcpip.ErrClosedForReceive:
		return 0, c.end()
	default:
		return 0, fmt.Errorf("read from the stack: %s", err)
	}
}

// take implements duplex.
func (c *stackConn) take(src duplex, n int, waits func()) (int, error) {
	c.growSendBuffer(n)
	p := &c.taken
	*p = payload{src: src, size: min(n, streamBatch)}
	for {
		n, err := c.await(writeEvents, func() (int, error) {
			n, err := c.ep.Write(p, tcpip.WriteOptions{})
			if _, full := err.(*tcpip.ErrWouldBlock); full && p.read == 0 {
				waits()
				return 0, errWouldBlock
			} else if err != nil || int(n) != p.read {
				return 0, fmt.Errorf("write to the stack: %d of %d bytes: %v", n, p.read, err)
			}
			return p.read, nil
		})
		if err != errIdle {
			return n, err
		}
	}
}

// payload lets gVisor read available data of a connection into its own buffer.
type payload struct {
	src        duplex
	size, read int
}

// Len implements tcpip.Payloader.
func (p *payload) Len() int { return p.size - p.read }

// Read implements tcpip.Payloader. gVisor repeats it until it has Len bytes or an error other than io.EOF.
func (p *payload) Read(b []byte) (n int, err error) {
	if len(b) == 0 {
		return 0, nil
	}
	if host, ok := p.src.(*hostConn); ok {
		n, err = host.receive(b, 0)
	} else {
		n, err = p.src.Read(b)
	}
	p.read += n
	if n == 0 {
		return 0, errors.Join(io.ErrNoProgress, err)
	}
	return n, nil
}

// sleep implements sleeper.
func (c *stackConn) sleep(_ *poller, ready func()) {
	if c.alarm == nil {
		c.alarm = new(alarm)
		c.alarm.entry.Init(c.alarm, readEvents)
		c.wq.EventRegister(&c.alarm.entry)
	}
	a := c.alarm
	a.ready.Store(&ready)
	if !c.Quiet() {
		a.NotifyEvent(readEvents)
	}
}

// An alarm wakes the reader of a connection that sleeps. It stays registered, because gVisor holds the queue's lock
// during an event.
type alarm struct {
	entry waiter.Entry
	ready atomic.Pointer[func()]
}

// NotifyEvent implements waiter.EventListener.
func (a *alarm) NotifyEvent(waiter.EventMask) {
	if ready := a.ready.Swap(nil); ready != nil {
		(*ready)()
	}
}

// ProbeEvery makes an idle connection send keepalives at a shorter interval. A peer that has restarted resets it at the
// next one. A peer that does not answer gets as much time as before.
func (c *stackConn) ProbeEvery(interval time.Duration) {
	const patience = keepaliveIdle + keepaliveCount*keepaliveInterval
	_ = c.ep.SetSockOptInt(tcpip.KeepaliveCountOption, int(patience/interval)-1)
	_ = c.ep.SetSockOpt(new(tcpip.KeepaliveIntervalOption(interval)))
	_ = c.ep.SetSockOpt(new(tcpip.KeepaliveIdleOption(interval)))
}

// setKeepalive makes the stack detect a dead peer; gVisor's own default takes two hours.
func setKeepalive(ep tcpip.Endpoint) {
	idle := tcpip.KeepaliveIdleOption(keepaliveIdle)
	interval := tcpip.KeepaliveIntervalOption(keepaliveInterval)
	_ = ep.SetSockOpt(&idle)
	_ = ep.SetSockOpt(&interval)
	_ = ep.SetSockOptInt(tcpip.KeepaliveCountOption, keepaliveCount)
	ep.SocketOptions().SetKeepAlive(true)
	// Without Nagle's algorithm, small messages need not wait for the peer's delayed acknowledgement.
	ep.SocketOptions().SetDelayOption(false)
}
