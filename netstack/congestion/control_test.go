package congestion

import (
	"testing"
	"time"
)

const shortest = 40 * time.Millisecond

// seen is a round in which the whole window is in flight, unless flight says otherwise.
type seen struct {
	rtt, gap     time.Duration
	lost, flight int
}

func TestControl(t *testing.T) {
	free, queued := seen{rtt: shortest}, seen{rtt: shortest * 3 / 2}
	lossy := func(s seen, lost int) seen { s.lost = lost; return s }
	for name, tc := range map[string]struct {
		window int
		rounds []seen
		want   int
	}{
		"steps double on a free line":       {400, []seen{free, free, free, free}, 415},
		"up to a quarter":                   {20, []seen{free, free, free, free}, 34},
		"a loss without a queue":            {400, []seen{free, lossy(free, 2)}, 403},
		"a queue without a loss":            {400, []seen{queued, queued}, 408},
		"both: what the line holds":         {400, []seen{lossy(queued, 1)}, 300},
		"but not less than half":            {400, []seen{{rtt: 10 * shortest, lost: 1}}, 200},
		"once for the losses of one window": {400, []seen{lossy(queued, 1), lossy(queued, 30)}, 300},
		"heavy loss without a queue":        {400, []seen{lossy(free, 40)}, 280},
		"any loss in a small window":        {10, []seen{lossy(free, 1)}, 7},
		"an unused window does not grow":    {400, []seen{{rtt: shortest, flight: 100}}, 400},
		"a wait is no queue":                {400, []seen{{rtt: 2 * shortest, gap: shortest}}, 401},
	} {
		t.Run(name, func(t *testing.T) {
			c := newControl()
			c.window, c.starting, c.minRTT = tc.window, false, shortest
			for _, r := range tc.rounds {
				flight := c.window
				if r.flight > 0 {
					flight = r.flight
				}
				c.count(flight, r.lost, flight, r.gap)
				c.sample(r.rtt, flight, true)
			}
			if c.window < tc.want-1 || c.window > tc.want { // rates are rounded down
				t.Errorf("window %d, want %d", c.window, tc.want)
			}
		})
	}
}

// After a timeout the path may be a longer one. Its round trip is no queue.
func TestTimeoutForgetsThePath(t *testing.T) {
	c := newControl()
	c.window, c.starting, c.minRTT, c.flight = 400, false, shortest, 400
	c.timedOut()
	if c.window != 200 {
		t.Errorf("window %d after a timeout, want half of 400", c.window)
	}
	for range 10 {
		c.count(c.window, 0, c.window, 0)
		c.sample(3*shortest, c.window, true)
	}
	if c.window < 400 {
		t.Errorf("window %d after ten rounds, want it back at 400", c.window)
	}
}
