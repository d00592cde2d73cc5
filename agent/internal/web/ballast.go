package web

import "time"

const (
	// A Server is busy from busyRequests in one tendEvery, which are 1,000 a second, until calmAfter without that.
	busyRequests = 250
	calmAfter    = 5 * time.Second
	ballastSize  = 24 << 20
)

// ballast makes the garbage collector run less often while a Server is busy. Each request leaves some KiB of garbage,
// and an agent's heap is so small that it would be collected many times a second. The collector counts the ballast as
// live, and so allows as much more garbage; its own pages are not used. Unlike GOGC it does not grow with the heap.
type ballast struct {
	bytes []byte
	busy  time.Time // when the Server was last busy
}

// tend takes the number of requests since the last call.
func (b *ballast) tend(now time.Time, requests uint64) {
	switch {
	case requests >= busyRequests:
		if b.busy = now; b.bytes == nil {
			b.bytes = make([]byte, ballastSize)
		}
	case now.Sub(b.busy) > calmAfter:
		b.bytes = nil
	}
}
