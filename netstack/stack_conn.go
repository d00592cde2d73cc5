package netstack

import (
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/waiter"
)

// stackConn is a TCP connection of the gVisor stack.
type stackConn struct {
	*gonet.TCPConn
	ep     tcpip.Endpoint
	wq     *waiter.Queue
	budget *bufferBudget
	// first and size are the initial and the current size of its buffers in bytes. size is released once the budget has
	// them back.
	first  int64
	size   atomic.Int64
	capped atomic.Bool
}

const released = math.MaxInt64

func newStackConn(budget *bufferBudget, wq *waiter.Queue, ep tcpip.Endpoint) *stackConn {
	c := &stackConn{TCPConn: gonet.NewTCPConn(wq, ep), ep: ep, wq: wq, budget: budget}
	c.first = c.buffers()
	c.size.Store(c.first)
	budget.change(1, 0)
	return c
}

func (c *stackConn) buffers() int64 {
	o := c.ep.SocketOptions()
	return o.GetReceiveBufferSize() + o.GetSendBufferSize()
}

// countGrowth takes from the budget what gVisor has let the buffers grow by. They never shrink.
func (c *stackConn) countGrowth() {
	now := c.buffers()
	for was := c.size.Load(); was < now; was = c.size.Load() {
		if c.size.CompareAndSwap(was, now) {
			c.budget.change(0, now-was)
		}
	}
}

// capSendBuffer stops the send buffer from growing once it has the largest size that the budget allows. gVisor's own
// limit must not be lowered for that: if it falls below a buffer's size, gVisor no longer wakes writers that wait for
// room.
func (c *stackConn) capSendBuffer() {
	o := c.ep.SocketOptions()
	if size := o.GetSendBufferSize(); size >= c.budget.most.Load() && c.capped.CompareAndSwap(false, true) {
		o.SetSendBufferSize(size, true)
	}
}

func (c *stackConn) releaseBuffers() {
	if was := c.size.Swap(released); was != released {
		c.budget.change(-1, c.first-was)
	}
}

// Write implements net.Conn.
func (c *stackConn) Write(b []byte) (int, error) {
	c.capSendBuffer()
	n, err := c.TCPConn.Write(b)
	c.countGrowth()
	return n, err
}

// growingConn is a stackConn for readers that use Read: its window grows as with next.
type growingConn struct{ *stackConn }

// Read implements net.Conn.
func (c growingConn) Read(b []byte) (int, error) {
	n, err := c.stackConn.Read(b)
	c.ep.ModerateRecvBuf(n)
	c.countGrowth()
	return n, err
}

// Close implements net.Conn.
func (c *stackConn) Close() error {
	defer c.releaseBuffers()
	return c.TCPConn.Close()
}

func (c *stackConn) abort() {
	c.ep.Abort()
	c.releaseBuffers()
}

func (c *stackConn) next() (*[]byte, int, error) {
	chunk := chunks.Get().(*[]byte)
	n, err := c.tryRead(*chunk)
	if errors.Is(err, errWouldBlock) {
		chunks.Put(chunk)
		chunk, n, err = c.waitRead()
	}
	if err != nil {
		if chunk != nil {
			chunks.Put(chunk)
		}
		return nil, 0, err
	}
	c.ep.ModerateRecvBuf(n)
	c.countGrowth()
	return chunk, n, nil
}

var errWouldBlock = errors.New("no data yet")

// readEvents are the events after which a read does not block: data, an end or an error.
const readEvents = waiter.ReadableEvents | waiter.EventRdHUp | waiter.EventHUp | waiter.EventErr

func (c *stackConn) waitRead() (*[]byte, int, error) {
	entry, ready := waiter.NewChannelEntry(readEvents)
	c.wq.EventRegister(&entry)
	defer c.wq.EventUnregister(&entry)
	timer := time.NewTimer(idleAfter)
	defer timer.Stop()
	for {
		chunk := chunks.Get().(*[]byte)
		n, err := c.tryRead(*chunk)
		if !errors.Is(err, errWouldBlock) {
			return chunk, n, err
		}
		chunks.Put(chunk)
		select {
		case <-ready:
		case <-timer.C:
			return nil, 0, errIdle
		}
	}
}

// sleep implements sleeper.
func (c *stackConn) sleep(_ *poller, ready func()) {
	var once sync.Once
	var entry waiter.Entry
	wake := func(waiter.EventMask) {
		once.Do(func() {
			go func() { // the caller holds the queue's lock
				c.wq.EventUnregister(&entry)
				ready()
			}()
		})
	}
	entry = waiter.NewFunctionEntry(readEvents, wake)
	c.wq.EventRegister(&entry)
	if c.ep.Readiness(readEvents) != 0 {
		wake(readEvents)
	}
}

func (c *stackConn) tryRead(b []byte) (int, error) {
	w := tcpip.SliceWriter(b)
	res, err := c.ep.Read(&w, tcpip.ReadOptions{})
	switch err.(type) {
	case nil:
		return res.Count, nil
	case *tcpip.ErrWouldBlock:
		return 0, errWouldBlock
	case *tcpip.ErrClosedForReceive:
		return 0, io.EOF
	default:
		return 0, fmt.Errorf("read from the stack: %s", err)
	}
}

// setKeepalive makes the stack detect a dead peer; gVisor's own default takes two hours.
func setKeepalive(ep tcpip.Endpoint) {
	idle, interval := tcpip.KeepaliveIdleOption(keepaliveIdle), tcpip.KeepaliveIntervalOption(keepaliveInterval)
	_ = ep.SetSockOpt(&idle)
	_ = ep.SetSockOpt(&interval)
	_ = ep.SetSockOptInt(tcpip.KeepaliveCountOption, keepaliveCount)
	ep.SocketOptions().SetKeepAlive(true)
	// Without Nagle's algorithm, small messages need not wait for the peer's delayed acknowledgement.
	ep.SocketOptions().SetDelayOption(false)
}
