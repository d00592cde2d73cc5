package site

import (
	"sync"
	"time"
)

const (
	// smallBuffer replaces copyBuffer while at least crowd writes are blocked on their clients. That also shrinks the
	// TLS record that each blocked write holds.
	smallBuffer = 8 << 10
	crowd       = 64
	// A response is fast once its client has taken fastBytes within fastTime. That is more than sockets hold.
	fastBytes = 512 << 10
	fastTime  = time.Second
)

var (
	largeBuffers = sync.Pool{New: func() any { return new([copyBuffer]byte) }}
	smallBuffers = sync.Pool{New: func() any { return new([smallBuffer]byte) }}
)

// relayBuffer is the buffer through which a response is copied. A slow client keeps it occupied, so it is small while
// there are many slow clients.
type relayBuffer struct {
	large *[copyBuffer]byte
	small *[smallBuffer]byte
	fast  bool
	// written is how much of the response was sent when fast was last decided.
	written int64
	decided time.Time
}

// next returns the buffer for the next piece of a response. The earlier one must not be used any more.
func (b *relayBuffer) next(e *exchange) []byte {
	if b.decided.IsZero() {
		b.decided = e.began
	}
	if e.written-b.written >= fastBytes {
		b.fast = time.Since(b.decided) < fastTime
		b.written, b.decided = e.written, time.Now()
	}
	if b.fast || e.server.writing.Load() < crowd {
		if b.large == nil {
			b.release()
			b.large = largeBuffers.Get().(*[copyBuffer]byte)
		}
		return b.large[:]
	}
	if b.small == nil {
		b.release()
		b.small = smallBuffers.Get().(*[smallBuffer]byte)
	}
	return b.small[:]
}

func (b *relayBuffer) release() {
	if b.large != nil {
		largeBuffers.Put(b.large)
	}
	if b.small != nil {
		smallBuffers.Put(b.small)
	}
	b.large, b.small = nil, nil
}
