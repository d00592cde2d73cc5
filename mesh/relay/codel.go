package relay

import (
	"math"
	"time"
)

const (
	// A flow loses chunks once all of them have waited longer than targetWait, for dropInterval. That tells the TCP
	// senders inside that the connection is slow. A process that only waited for a processor catches up sooner.
	targetWait   = 50 * time.Millisecond
	dropInterval = 200 * time.Millisecond
	// maxWait ends chunks whose senders do not slow down.
	maxWait = time.Second
)

// codel decides which chunks of a flow are dropped: first one, and then more and more often while the wait stays long
// (RFC 8289). The zero value is ready.
type codel struct {
	next  time.Time // of the next drop; zero while the wait is short
	drops int       // since it was last short
}

// drop is asked about each chunk that leaves the flow, with the time that it has waited.
func (c *codel) drop(now time.Time, waited time.Duration) bool {
	switch {
	case waited < targetWait:
		*c = codel{}
		return false
	case c.next.IsZero():
		c.next = now.Add(dropInterval)
		return false
	case now.Before(c.next):
		return waited > maxWait && c.drops > 0
	}
	c.drops++
	c.next = now.Add(time.Duration(float64(dropInterval) / math.Sqrt(float64(c.drops))))
	return true
}
