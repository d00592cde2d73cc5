package netstack

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/internal/lib/wakeup"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

const (
	// writesAhead is how many TCP segments the stack may send to a task before the link's reader has had its turn. The
	// answers to that many fit into the 416 KiB that a packet socket has on most distributions.
	writesAhead = 16
	// readsInTurn is the number of packets after which the reader's turn ends, even if more are waiting.
	readsInTurn = 16 * writesAhead
	// readerPatience is how long the stack waits for that turn.
	readerPatience = 20 * time.Millisecond
)

// backpressure keeps the stack from overflowing the queue in which a task's packets wait for the link's reader.
//
// The kernel drops what does not fit into that queue, and never slows the task down. Each SYN, request or
// acknowledgement of the stack makes the task send more. In a burst hundreds of goroutines send those, and the reader
// is only one among them. So they wait while the reader is behind.
type backpressure struct {
	written   atomic.Int32  // segments since the end of the reader's last turn
	read      int           // packets in this turn; only the reader uses it
	turnEnded chan struct{} // capacity 1
	patience  time.Duration // readerPatience; tests extend it
	// first is held by the writer that waits for the reader. The others line up behind it, so a turn wakes few.
	first sync.Mutex
}

// countRead counts a packet of the reader, and ends its turn after readsInTurn.
func (b *backpressure) countRead() {
	b.read++
	if b.read == readsInTurn {
		b.endTurn()
	}
}

// endTurn lets the stack send the next writesAhead segments. Only the reader calls it.
func (b *backpressure) endTurn() {
	b.read = 0
	b.written.Store(0)
	wakeup.Send(b.turnEnded)
}

// awaitReader delays a packet of the stack to the task while the link's reader is behind, for at most readerPatience
// once it is first in line.
func (l *Link) awaitReader(ip []byte) {
	b := &l.pressure
	if !asksForMore(ip) || b.written.Add(1) <= writesAhead {
		return
	}
	b.first.Lock()
	defer b.first.Unlock()
	select {
	case <-b.turnEnded: // an earlier turn
	default:
	}
	if b.written.Add(1) <= writesAhead {
		return
	}
	if l.dev.hasInput() {
		select {
		case <-b.turnEnded:
		case <-time.After(b.patience):
		}
	}
	b.written.Store(1)
}

// asksForMore reports whether a packet of the stack is a TCP segment other than a reset. The reader's goroutine never
// sends such segments, so it never waits for its own turn.
func asksForMore(ip []byte) bool {
	proto, l4 := ip[9], int(ip[0]&15)*4
	if ip[0]>>4 == 6 {
		proto, l4 = ip[6], header.IPv6MinimumSize
	}
	return proto == unix.IPPROTO_TCP && len(ip) >= l4+header.TCPMinimumSize && ip[l4+13]&packet.RST == 0
}

// hasInput reports whether packets wait for the reader.
func (d *device) hasInput() (waiting bool) {
	_ = d.raw.Control(func(fd uintptr) {
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		waiting = n > 0
	})
	return waiting
}
