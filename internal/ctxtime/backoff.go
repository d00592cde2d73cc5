package ctxtime

import "time"

// Backoff is a pause that starts at First, and doubles with each further failure up to Max.
type Backoff struct{ First, Max time.Duration }

// Pause returns the pause that follows n earlier pauses. Any n is safe; a negative one counts as 0.
func (b Backoff) Pause(n int) time.Duration {
	n = max(n, 0)
	if b.First > b.Max>>n {
		return b.Max
	}
	return b.First << n
}
