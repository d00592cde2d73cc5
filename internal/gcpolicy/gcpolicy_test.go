package gcpolicy

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// Only an interval without work ends with a trim, the first ones are short, and the work of a trim does not count.
func TestTrimWhileIdle(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	work := map[time.Duration]time.Duration{ // by the time at which it is done
		1 * s: 2 * s, 4 * s: 151 * ms, 7 * s: 150 * ms, 10 * s: 50 * s, 70 * s: 3 * s, 130 * s: 3*s + 1,
	}
	bubbletest.Test(t, func(t *testing.T) {
		began := time.Now()
		var trimmed []time.Duration
		used := func() (sum time.Duration) {
			for at, d := range work {
				if at < time.Since(began) {
					sum += d
				}
			}
			return sum + time.Duration(len(trimmed))*time.Hour
		}
		ctx, cancel := context.WithTimeout(t.Context(), 250*s)
		defer cancel()
		_ = TrimWhileIdle(ctx, used, func() { trimmed = append(trimmed, time.Since(began)) })
		if want := []time.Duration{9 * s, 129 * s, 249 * s}; !slices.Equal(trimmed, want) {
			t.Errorf("trimmed after %v, want %v", trimmed, want)
		}
	})
}

func TestBallast(t *testing.T) {
	const tendEvery = 250 * time.Millisecond
	var b Ballast
	now := time.Now()
	for _, step := range []struct {
		what     string
		after    time.Duration
		requests uint64
		held     bool
	}{
		{"few requests", tendEvery, busyRequests - 1, false},
		{"many", tendEvery, busyRequests, true},
		{"a short lull", calmAfter, 0, true},
		{"a longer one", tendEvery, 0, false},
	} {
		now = now.Add(step.after)
		if held := b.Tend(now, step.requests); held != step.held || (b.bytes != nil) != held {
			t.Errorf("%s: %d bytes", step.what, len(b.bytes))
		}
	}
}

func TestPercent(t *testing.T) {
	const mib = 1 << 20
	for name, tc := range map[string]struct {
		heap heap
		want int
	}{
		"little of everything":  {heap{indexes: 7 * mib, traffic: 31 * mib, budget: 128 * mib}, 100},
		"indexes":               {heap{indexes: 32 * mib}, 50},
		"huge indexes":          {heap{indexes: 4096 * mib}, 20},
		"traffic":               {heap{traffic: 32 * mib, budget: 128 * mib}, 50},
		"a busy server":         {heap{traffic: 32 * mib, budget: 128 * mib, ballasts: 1}, 100},
		"one with little space": {heap{traffic: 96 * mib, budget: 128 * mib, ballasts: 1}, 20},
	} {
		if got := tc.heap.percent(); got != tc.want {
			t.Errorf("%s: got %d, want %d", name, got, tc.want)
		}
	}
}
