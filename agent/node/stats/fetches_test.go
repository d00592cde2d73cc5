package stats

import (
	"context"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// A node that needs many rounds for each report counts as starved throughout, and no longer once it has recovered.
func TestLateReports(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		const lasts = 5 * time.Minute
		s, began := newTestSwarm(t), time.Now()
		s.cfg.Report = func(ctx context.Context, _ string) (*Report, error) {
			r := &Report{Clock: uint64(time.Since(began)), Pace: api.Pace{Starved: time.Since(began) < lasts}}
			if r.Pace.Starved {
				return r, ctxtime.Sleep(ctx, 50*time.Second)
			}
			return r, nil
		}
		go s.Run(t.Context())
		<-time.After(time.Minute + time.Second)
		for time.Since(began) < 2*lasts {
			if got := s.Stats().Nodes[0].Pace.Starved; got != (time.Since(began) < lasts) {
				t.Fatalf("after %v, starved: %v", time.Since(began), got)
			}
			<-time.After(minInterval)
		}
	})
}
