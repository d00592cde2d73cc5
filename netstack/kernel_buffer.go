package netstack

import (
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
)

// The two sizes of a kernel socket's receive buffer, in bytes.
const (
	// firstSocketBuffer holds the window of 64 KiB that the SYN has offered. Like the buffers of a client's socket,
	// it is limited by the kernel's own account (tcp_mem).
	firstSocketBuffer = 72 << 10
	// largeSocketBuffer is what net.core.rmem_max allows on most distributions.
	largeSocketBuffer = 416 << 10
	socketGrowth      = largeSocketBuffer - firstSocketBuffer
)

// socketBuffer sizes the receive buffer of a kernelConn by the rules of connBuffers, and within the same budget. The
// kernel's auto-tuning would let it grow to megabytes for a client that only seems fast.
type socketBuffer struct {
	all    *stackBuffers
	socket *hostConn
	used   atomic.Bool // since the last search of reclaim

	mu            sync.Mutex
	large, closed bool
	inARow        int // bytes that were read since the last pause
	lastRead      tcpip.MonotonicTime
}

// init sets the first size of the buffer. It must run after the handshake, because a small buffer during the handshake
// would limit the window scale for good.
func (b *socketBuffer) init(all *stackBuffers, socket *hostConn) {
	b.all, b.socket = all, socket
	b.resize(firstSocketBuffer)
}

func (b *socketBuffer) resize(size int) {
	_ = b.socket.raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, size/2) // the kernel doubles it
		_ = unix.SetsockoptInt(int(fd), unix.SOL_TCP, unix.TCP_WINDOW_CLAMP, size)
	})
}

// afterRead records that n bytes were read, and enlarges the buffer once they are part of a bulk transfer.
func (b *socketBuffer) afterRead(n int) {
	b.used.Store(true)
	if n < smallRead || !b.count(n) {
		return
	}
	b.all.findStalled()
	if short := b.grow(); short {
		b.all.reclaim()
	}
}

// count records a read of n bytes, and reports whether the transfer has outgrown the first buffer.
func (b *socketBuffer) count(n int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.all.clock.NowMonotonic()
	if now.Sub(b.lastRead) > readPeriod {
		b.inARow = 0
	}
	b.lastRead = now
	b.inARow = min(b.inARow+n, burst+1)
	return !b.large && b.inARow > thriftyBuffer
}

// grow enlarges the buffer, unless many other buffers are large or stalled and this transfer is still short. It reports
// whether the budget has refused.
func (b *socketBuffer) grow() (short bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	inCrowd := b.all.crowded.Load() || b.all.large.Load() >= crowd
	heldBack := inCrowd && b.inARow <= burst
	if b.large || b.closed || heldBack {
		return false
	}
	if b.all.budget.Grow(0, socketGrowth, socketGrowth) == 0 {
		return true
	}
	b.large = true
	b.all.large.Add(1)
	b.all.mu.Lock()
	b.all.grown[b] = struct{}{}
	b.all.mu.Unlock()
	b.resize(largeSocketBuffer)
	return false
}

func (b *socketBuffer) unread() (n int) {
	_ = b.socket.raw.Control(func(fd uintptr) { n, _ = unix.IoctlGetInt(int(fd), unix.SIOCINQ) })
	return n
}

// stalled implements grownBuffer.
func (b *socketBuffer) stalled(now tcpip.MonotonicTime) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return now.Sub(b.lastRead) >= readPeriod && b.unread() >= firstSocketBuffer/2
}

// shrinkIfIdle implements grownBuffer.
func (b *socketBuffer) shrinkIfIdle() {
	if b.used.Swap(false) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.large && b.unread() == 0 {
		b.resize(firstSocketBuffer)
		b.giveBackLocked()
	}
}

// release returns the buffer's memory to the budget, and prevents further growth. It may be called more than once.
func (b *socketBuffer) release() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	if b.large {
		b.giveBackLocked()
	}
}

func (b *socketBuffer) giveBackLocked() {
	b.large = false
	b.all.large.Add(-1)
	b.all.budget.Shrink(socketGrowth)
	b.all.mu.Lock()
	delete(b.all.grown, b)
	b.all.mu.Unlock()
}
