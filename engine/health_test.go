package engine

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestCheckTimeoutLeavesOutTheNodesDelay(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct{ launch, lost, want time.Duration }{
		"the check hangs":     {0, 0, 5 * s},
		"the launch is slow":  {28 * s, 0, 33 * s},
		"the launch hangs":    {time.Hour, 0, healthLaunch},
		"the node loses time": {0, 4 * s, 9 * s},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			meter, began := new(lag.Meter), time.Now()
			ctx, runs, cancel := withCheckTimeout(t.Context(), meter, 5*s)
			defer cancel()
			select {
			case <-ctx.Done():
			case <-time.After(c.launch):
				runs()
			}
			<-time.After(c.lost)
			meter.Lose(time.Now().Add(-c.lost))
			<-ctx.Done()
			if got := time.Since(began); got != c.want {
				t.Errorf("%s: timed out after %v, want %v", name, got, c.want)
			}
		})
	}
}
