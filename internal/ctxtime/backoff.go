package ctxtime

import (
	"math/rand/v2"
	"time"
)

// Backoff is a pause that starts at First, and doubles with each further failure up to Max.
type Backoff struct {
	First, Max time.Duration
	// Jitter is the largest share, from 0 to 1, by which Pause shortens a pause at random. It keeps callers that have
	// failed together from trying again together.
	Jitter float64
}

// Pause returns the pause that follows n earlier pauses. Any n is safe; a negative one counts as 0.
func (b Backoff) Pause(n int) time.Duration {
	n = max(n, 0)
	pause := b.Max
	if b.First <= b.Max>>n {
		pause = b.First << n
	}
	return pause - time.Duration(b.Jitter*rand.Float64()*float64(pause))
}

// Next returns the pause that follows one of the length last, without jitter. It is for callers that shorten or extend
// a pause, and go on from there. Next(0) is First.
func (b Backoff) Next(last time.Duration) time.Duration {
	if last > b.Max/2 {
		return b.Max
	}
	return max(2*last, b.First)
}
