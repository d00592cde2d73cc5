package congestion

import (
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
)

const (
	// A round trip indicates a queue if it exceeds the shortest round trip by 1/queuePart, and by at least minQueue.
	// Below minQueue, scheduling delays hide those of the link.
	queuePart = 8
	minQueue  = 3 * time.Millisecond
	// More than one loss in heavyLoss packets is congestion also without a queue: a policer, or a very short buffer.
	// The share is taken over the last lossSpan packets, or up to twice as many.
	heavyLoss = 32
	lossSpan  = 256
	// With a window below smallWindow each loss counts as congestion, as in Reno: many such connections fill any link.
	smallWindow = 16
	minWindow   = 4
	// With a queue, a window grows in each round by one packet, plus one for every queueGrowth packets of its size.
	// That is about as fast as CUBIC.
	queueGrowth = 128
)

// round holds the measurements of one round trip.
type round struct {
	rtt  time.Duration // the shortest
	gap  time.Duration // the longest between two acknowledgements
	rate float64       // the highest, in packets a second
	loss bool
}

// control has the rules for the congestion window. It counts packets.
//
// While the link has no queue, the window grows by a step that doubles in each round, up to a quarter of the window.
// That fills a free link within a few rounds, even if slow start has ended early. With a queue it grows slowly, so it
// does not displace other connections.
type control struct {
	window, step int
	ceiling      int           // the window at the last heavy loss; near it, steps are too small to cause another
	starting     bool          // no queue and no congestion yet
	congested    bool          // a loss has reduced the window
	minRTT       time.Duration // 0: unknown
	flight       int           // the most that was in flight in this round
	flown        int           // the same in the round before

	acked, lost int // lately
	round       round
	// reduced means that the losses of this round are from before the last reduction.
	reduced bool
}

func newControl() control {
	return control{window: 2 * tcp.InitialCwnd, starting: true, acked: lossSpan / 2}
}

// threshold returns up to which window the sender may grow with the next acknowledgements.
func (c *control) threshold() int {
	if c.starting {
		return 2 * c.window
	}
	return c.window
}

// count notes packets that have arrived and that were sent again, how many were in flight, and the time since the last
// acknowledgement.
func (c *control) count(acked, lost, flight int, gap time.Duration) {
	c.flight = max(c.flight, flight)
	if c.starting {
		c.window = max(c.window, min(c.window+acked, 2*c.flight))
	}
	c.acked += acked
	c.lost += lost
	c.round.loss = c.round.loss || lost > 0
	c.round.gap = max(c.round.gap, gap)
}

// sample notes that packets have arrived within a round trip.
func (c *control) sample(rtt time.Duration, packets int, endsRound bool) {
	if rtt <= 0 {
		return
	}
	if c.minRTT == 0 || rtt < c.minRTT {
		c.minRTT = rtt
	}
	if c.round.rtt == 0 || rtt < c.round.rtt {
		c.round.rtt = rtt
	}
	c.round.rate = max(c.round.rate, float64(packets)/rtt.Seconds())
	if c.starting && c.burstShowsQueue(rtt, packets) {
		c.starting = false
		c.step = c.window / queuePart
	}
	if endsRound {
		c.endRound()
	}
}

// burstShowsQueue reports whether a sample is of a large burst whose end was queued. The end shows the queue a round
// earlier than the start, which is in time to avoid an overflow.
func (c *control) burstShowsQueue(rtt time.Duration, packets int) bool {
	large := packets >= c.flight/4 && c.flight >= 4*smallWindow
	return large && rtt > c.allowed()+c.minRTT/queuePart
}

// allowed returns the longest round trip without a queue.
func (c *control) allowed() time.Duration { return c.minRTT + max(c.minRTT/queuePart, minQueue) }

// endRound reduces or grows the window, according to the losses and the delay of the round that has just ended.
func (c *control) endRound() {
	allowed := c.allowed()
	if !c.congested {
		// A relay or a radio link stops and then delivers much at once. The window has to cover that wait. On a
		// congested link the gaps are the bursts of others.
		allowed += min(c.round.gap, 2*allowed)
	}
	queue := c.round.rtt > allowed
	held := int(c.round.rate * allowed.Seconds()) // the packets that the link holds without a queue
	heavy := c.lost*heavyLoss > c.acked || c.window < smallWindow
	switch {
	case c.reduced:
		c.reduced, c.lost = false, 0
	case c.round.loss && heavy:
		c.ceiling = c.used()
		c.reduce(min(held, c.window*7/10))
	case c.round.loss && queue:
		c.reduce(held)
	case c.starting || c.flight < c.window*7/8: // a window that is not used says nothing about the link
	case queue:
		c.step = 1 + c.window/queueGrowth
		c.window += c.step
	default:
		c.step = min(max(1, 2*c.step), c.window/4+1)
		if c.window < c.ceiling*3/2 {
			c.step = min(c.step, c.window/heavyLoss+1)
		}
		c.window += c.step
	}
	for c.acked > 2*lossSpan {
		c.acked, c.lost = c.acked/2, c.lost/2
	}
	c.flown, c.flight = c.flight, 0
	c.round = round{}
}

// used returns how much of the window was in flight lately.
func (c *control) used() int { return min(c.window, max(c.flight, c.flown)) }

// reduce lowers the window to the given size, but not below half of what was used, nor below minWindow.
func (c *control) reduce(to int) {
	c.window = max(minWindow, c.used()/2, min(to, c.used()))
	c.step = 0
	c.starting = false
	c.reduced = true
	c.congested = true
}

// timedOut halves the window. The path may be another one afterwards, with a longer round trip.
func (c *control) timedOut() {
	c.reduce(0)
	c.minRTT = 0
	c.round = round{}
	c.congested = false
}
