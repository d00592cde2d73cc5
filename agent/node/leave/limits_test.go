package leave

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

func TestOrderEnd(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		now := time.Now()
		for _, c := range []struct {
			name   string
			limits Limits
			want   time.Duration
		}{
			{"down", Unhurried, state.OrderWait},
			{"root's unit", AtShutdown(now, 15*time.Minute), state.OrderWait},
			{"Ubuntu", AtShutdown(now.Add(-time.Second), 5*time.Second), 1500 * time.Millisecond},
			{"an unknown time", AtShutdown(now, 0), 0},
		} {
			if got := c.limits.orderEnd().Sub(now); got != c.want {
				t.Errorf("%s: tasks may wait for %s, want %s", c.name, got, c.want)
			}
		}
	})
}
