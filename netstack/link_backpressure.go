package netstack

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/internal/wakeup"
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
	written  atomic.Int32  // segments since the end of the reader's last turn
	read     int           // packets in this turn; only the reader uses it
	patience time.Duration // readerPatience; tests extend it
	// Bare acknowledgements have their own line. They come from the few goroutines that handle the segments of all
	// connections. Behind thousands of writers, those would acknowledge nothing, and both sides would repeat
	// everything.
	acks, others writerLine
}

// writerLine is where writers wait for the reader.
type writerLine struct {
	// first is held by the writer that waits for the reader. The others line up behind it, so a turn wakes few.
	first     sync.Mutex
	turnEnded chan struct{} // capacity 1
}

func (b *backpressure) init() {
	b.patience = readerPatience
	b.acks.turnEnded, b.others.turnEnded = make(chan struct{}, 1), make(chan struct{}, 1)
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
	wakeup.Send(b.others.turnEnded)
	wakeup.Send(b.acks.turnEnded)
}

// awaitReader delays a packet of the stack to the task while the link's reader is behind, for at most readerPatience
// once it is first in line. ip has at least the headers of the packet's size bytes.
func (l *Link) awaitReader(ip []byte, size int) {
	b := &l.pressure
	segment := tcpHeaderOf(ip)
	// The reader's goroutine sends no TCP segments but resets, so it never waits for its own turn.
	asksForMore := segment != nil && segment.Flags()&header.TCPFlagRst == 0
	if !asksForMore || b.written.Add(1) <= writesAhead {
		return
	}
	line, hasData := &b.others, size > len(ip)-len(segment)+int(segment.DataOffset())
	if segment.Flags() == header.TCPFlagAck && !hasData {
		line = &b.acks
	}
	line.first.Lock()
	defer line.first.Unlock()
	select {
	case <-line.turnEnded: // an earlier turn
	default:
	}
	if b.written.Add(1) <= writesAhead {
		return
	}
	if l.dev.hasInput() {
		select {
		case <-line.turnEnded:
			b.written.Add(1)
			return
		case <-time.After(b.patience):
		}
	}
	b.written.Store(1)
}

// tcpHeaderOf returns what follows the IP header in a TCP segment of the stack, or nil for other packets.
func tcpHeaderOf(ip []byte) header.TCP {
	proto, l4 := ip[9], int(ip[0]&15)*4
	if ip[0]>>4 == 6 {
		proto, l4 = ip[6], header.IPv6MinimumSize
	}
	if proto != unix.IPPROTO_TCP || len(ip) < l4+header.TCPMinimumSize {
		return nil
	}
	return ip[l4:]
}

// hasInput reports whether packets wait for the reader.
func (d *device) hasInput() (waiting bool) {
	_ = d.raw.Control(func(fd uintptr) {
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		waiting = n > 0
	})
	return waiting
}
