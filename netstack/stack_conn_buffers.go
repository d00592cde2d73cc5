package netstack

import (
	"sync"
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/netstack/congestion"
)

// The sizes of a connection's buffers, in bytes. gVisor offers half of a receive buffer as its window, and keeps the
// other half for the overhead of segments.
const (
	// Whoever uses a connection pays for the buffers that it starts with.
	firstReceiveBuffer = budget.FirstReceiveBuffer
	firstSendBuffer    = budget.FirstSendBuffer
	// maxTCPBuffer is the largest size. Linux's tcp_rmem has 6 MiB; that carries 1 Gbit/s with a round trip of 50 ms.
	maxTCPBuffer = 8 << 20
	// These are enough with a task of this node. More would only leave the processor's cache.
	localSendBuffer    = 1 << 20
	localReceiveBuffer = 2 << 20
	// windowsInBuffer is how many congestion windows a buffer has room for. Only half of it is sure to be used, and
	// each repeated retransmission keeps another window in it.
	windowsInBuffer = 6
)

// A slow client seems fast until the sockets on the way to it are full. So a receive buffer's growth is limited until
// burst bytes were read in a row. That slows short transfers down, so it applies only in a crowd, which is at least
// crowd connections. The buffer does not grow while a crowd of readers has stalled. With a near peer, where little time
// is lost, it stays at thriftyBuffer while a crowd of buffers is larger than that.
const (
	thriftyBuffer = 64 << 10
	burst         = 512 << 10
	crowd         = 16
	// eagerBuffer is the size that a transfer gets at once if there is no crowd. With a distant node, a smaller buffer
	// would leave too few segments behind a lost one for fast recovery.
	eagerBuffer = 256 << 10
	// readPeriod is the time in which a burst from a near peer is counted, and after which a reader has stalled.
	readPeriod = 200 * time.Millisecond
	// smallRead is the size below which a read is a message, and no part of a transfer.
	smallRead = 1 << 10
)

// connBuffers sizes the buffers of one connection, in place of gVisor's auto-tuning. They grow only as far as data
// really flows, so a slow peer or a slow reader keeps them small.
type connBuffers struct {
	all  *stackBuffers
	ep   *tcp.Endpoint
	used atomic.Bool // since the last search of reclaim

	mu            sync.Mutex
	send, receive int64 // what each has grown by
	closed        bool
	large         bool // it counts in all.large
	// far is the round trip to a peer that is not near, and otherwise 0.
	far        time.Duration
	maxReceive int64
	// read is how many bytes were read since the period began, and readBefore in the period before.
	read, readBefore int64
	began            tcpip.MonotonicTime
	// inARow is how many bytes were read since the last pause.
	inARow int64
	// offered is the size of a receive buffer that was reclaimed. The peer may still use its window.
	offered int64
}

func (b *connBuffers) init(all *stackBuffers, ep *tcp.Endpoint) {
	b.all, b.ep = all, ep
	b.maxReceive = localReceiveBuffer
	o := ep.SocketOptions()
	o.SetSendBufferSize(o.GetSendBufferSize(), true) // these calls end gVisor's auto-tuning
	o.SetReceiveBufferSize(o.GetReceiveBufferSize(), true)
}

// followPath allows the largest buffers, and measures whether the peer is near. It is for a connection with another
// node, before that is used.
func (b *connBuffers) followPath() {
	b.maxReceive = maxTCPBuffer
	var info tcpip.TCPInfoOption
	peer, err := b.ep.GetRemoteAddress()
	if err != nil || b.ep.GetSockOpt(&info) != nil || info.RTT == 0 {
		return
	}
	if !b.all.isNear(peer.Addr, info.RTT) {
		b.far = info.RTT
		b.all.findStalled()
		b.afterRead(0)
	}
}

// beforeWrite grows the send buffer for a write of n bytes, up to most, the size that the path can use. Only the writer
// calls it, because gVisor would not wake a waiting writer when the buffer grows.
func (b *connBuffers) beforeWrite(n int, most int64, flight congestion.Flight) {
	b.used.Store(true)
	o := b.ep.SocketOptions()
	if most <= o.GetSendBufferSize() {
		return
	}
	// The writer is woken when the buffer is half empty, and then the other half must fill the peer's window.
	queued, window := flight.State()
	b.mu.Lock()
	if b.far > 0 && b.inARow == 0 { // nothing has come from the peer yet, whose window is about to grow
		window = max(window, eagerBuffer/2)
	} else if window <= firstReceiveBuffer/2 && b.all.crowded.Load() { // the peer holds back, too
		window = 0
	}
	want := min(most, int64(queued+n)*windowsInBuffer, 2*int64(window))
	size, short := b.growLocked(&b.send, o.GetSendBufferSize(), want)
	b.setSendBufferLocked(size)
	b.mu.Unlock()
	if short {
		b.all.reclaim()
	}
}

func (b *connBuffers) setSendBufferLocked(size int64) {
	if o := b.ep.SocketOptions(); size != o.GetSendBufferSize() {
		b.ep.LockUser() // or an acknowledgement might store the old size again
		o.SetSendBufferSize(size, false)
		b.ep.UnlockUser()
	}
}

// afterRead records that n bytes were read, and grows the receive buffer to match the reader's pace.
func (b *connBuffers) afterRead(n int) {
	b.used.Store(true)
	o := b.ep.SocketOptions()
	if n >= firstReceiveBuffer/8 && o.GetReceiveBufferSize() < eagerBuffer {
		b.all.findStalled()
	}
	b.mu.Lock()
	was := o.GetReceiveBufferSize()
	size, short := b.growLocked(&b.receive, was, b.wantedLocked(n))
	if size > was {
		b.enlargeReceiveLocked(size)
		b.setLargeLocked(size > thriftyBuffer)
	}
	b.mu.Unlock()
	if short {
		b.all.reclaim()
	}
}

func (b *connBuffers) enlargeReceiveLocked(size int64) {
	b.ep.SocketOptions().SetReceiveBufferSize(size, false)
	congestion.AnnounceWindow(b.ep)
}

// resizeReceive changes the receive buffer by so many bytes, which the caller accounts for. The window that was offered
// stays, but segments that no longer fit are dropped before they are acknowledged.
func (b *connBuffers) resizeReceive(by int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o := b.ep.SocketOptions()
	if size := o.GetReceiveBufferSize() + by; by > 0 {
		b.enlargeReceiveLocked(size)
	} else {
		o.SetReceiveBufferSize(size, false)
	}
}

// resizeSend is resizeReceive for the send buffer. Only the writer calls it.
func (b *connBuffers) resizeSend(by int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.setSendBufferLocked(b.ep.SocketOptions().GetSendBufferSize() + by)
}

// wantedLocked counts n bytes that were read, and returns the size of the receive buffer that the reader's pace needs.
func (b *connBuffers) wantedLocked(n int) int64 {
	period := readPeriod
	if b.far > 0 {
		period = 2 * b.far // a relay or a radio link delivers in bursts
	}
	now := b.all.clock.NowMonotonic()
	age := now.Sub(b.began)
	if age > 2*period+readPeriod {
		b.inARow = 0
	}
	if age > 2*period {
		b.began = now
		b.readBefore, b.read = 0, 0
	} else if age > period {
		b.began = now
		b.readBefore, b.read = b.read, 0
	}
	b.read += int64(n)
	b.inARow += int64(n)
	want := b.read * windowsInBuffer
	switch {
	case b.far > 0 && (b.inARow > burst || !b.all.crowded.Load()):
		want = max(want+b.readBefore*windowsInBuffer, eagerBuffer) // a round trip's data may lie in both periods
	case b.far == 0 && b.read-burst > 2*thriftyBuffer:
		want = (b.read - burst) / 2
	case b.all.crowded.Load():
		want = 0
	case n >= smallRead && (b.large || b.all.large.Load() < crowd):
		want = min(want, eagerBuffer)
	default:
		want = min(want, thriftyBuffer)
	}
	want, b.offered = max(want, b.offered), 0
	return min(want, b.maxReceive)
}

// stalled reports whether data waits in a receive buffer that has grown, and has not been read for a while.
func (b *connBuffers) stalled(now tcpip.MonotonicTime) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.receive == 0 || now.Sub(b.began) < b.far+readPeriod {
		return false
	}
	unread, _ := b.ep.GetSockOptInt(tcpip.ReceiveQueueSizeOption)
	return unread >= firstReceiveBuffer/2
}

// growLocked takes memory from the budget to grow a buffer from size towards want, and adds it to *grown. It returns
// the new size, and whether the budget has kept it below want. A buffer grows by at least an eighth, to avoid many
// small steps.
func (b *connBuffers) growLocked(grown *int64, size, want int64) (newSize int64, short bool) {
	least := size / 8
	if b.closed || want-size < least {
		return size, false
	}
	n := b.all.budget.Grow(*grown, least, want-size)
	if n > 0 && b.send+b.receive == 0 {
		b.all.mu.Lock()
		b.all.grown[b] = struct{}{}
		b.all.mu.Unlock()
	}
	*grown += n
	return size + n, size+n < want
}

func (b *connBuffers) setLargeLocked(large bool) {
	if large && !b.large {
		b.all.large.Add(1)
	} else if !large && b.large {
		b.all.large.Add(-1)
	}
	b.large = large
}

// shrinkIfIdle gives back what the empty buffers of an unused connection have grown by.
func (b *connBuffers) shrinkIfIdle() {
	if b.used.Swap(false) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	o := b.ep.SocketOptions()
	var send, receive int64
	if b.send > 0 && congestion.Unacknowledged(b.ep) == 0 {
		send = b.send
		b.setSendBufferLocked(o.GetSendBufferSize() - send)
	}
	if unread, _ := b.ep.GetSockOptInt(tcpip.ReceiveQueueSizeOption); b.receive > 0 && unread == 0 {
		receive = b.receive
		b.offered = o.GetReceiveBufferSize()
		o.SetReceiveBufferSize(b.offered-receive, false)
	}
	b.giveBackLocked(send, receive)
}

// release returns all grown memory to the budget, and prevents further growth. It may be called more than once.
func (b *connBuffers) release() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	b.giveBackLocked(b.send, b.receive)
}

func (b *connBuffers) giveBackLocked(send, receive int64) {
	if send+receive == 0 {
		return
	}
	b.all.budget.Shrink(send + receive)
	b.send -= send
	b.receive -= receive
	b.setLargeLocked(b.large && b.receive > 0)
	if b.send+b.receive == 0 {
		b.all.mu.Lock()
		delete(b.all.grown, b)
		b.all.mu.Unlock()
	}
}
