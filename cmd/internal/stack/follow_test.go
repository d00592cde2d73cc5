package stack

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestAskingAgain(t *testing.T) {
	const never, userWaits = 24 * time.Hour, 10 * time.Minute
	for name, c := range map[string]struct {
		answersAfter []time.Duration // for each poll; the last one repeats
		took         time.Duration
		late         int
		err          error
	}{
		"a healthy manager":          {[]time.Duration{time.Second}, time.Second, 0, nil},
		"a frozen one, and the next": {[]time.Duration{never, time.Second}, 11 * time.Second, 1, nil},
		"a starved one":              {[]time.Duration{35 * time.Second}, 65 * time.Second, 2, nil},
		"the user gives up":          {[]time.Duration{never}, userWaits, 5, context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				late := 0
				poll := askingAgain(func(ctx context.Context, _ int, _ bool) (api.DeployProgress, error) {
					return api.DeployProgress{}, ctxtime.Sleep(ctx, c.answersAfter[min(late, len(c.answersAfter)-1)])
				}, func(time.Time) { late++ })
				ctx, cancel := context.WithTimeout(t.Context(), userWaits)
				defer cancel()
				began := time.Now()
				_, err := poll(ctx, 0, false)
				if took := time.Since(began); took != c.took || late != c.late || !errors.Is(err, c.err) {
					t.Errorf("%v after %v and %d late polls, want %v after %v and %d", err, took, late, c.err, c.took,
						c.late)
				}
			})
		})
	}
}
