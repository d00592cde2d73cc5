package ctxtime_test

import (
	"math"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

func TestBackoff(t *testing.T) {
	b := ctxtime.Backoff{First: time.Second, Max: 15 * time.Second}
	for n, seconds := range map[int]time.Duration{-1: 1, 0: 1, 1: 2, 3: 8, 4: 15, 63: 15, 64: 15, math.MaxInt: 15} {
		if got := b.Pause(n); got != seconds*time.Second {
			t.Errorf("Pause(%d) = %v, want %v", n, got, seconds*time.Second)
		}
	}
}

func TestBackoffJitter(t *testing.T) {
	b := ctxtime.Backoff{First: time.Second, Max: 4 * time.Second, Jitter: 0.25}
	seen := map[time.Duration]bool{}
	for range 100 {
		got := b.Pause(5)
		if got < 3*time.Second || got > 4*time.Second {
			t.Fatalf("Pause(5) = %v, want 3s to 4s", got)
		}
		seen[got] = true
	}
	if len(seen) < 50 {
		t.Errorf("100 calls of Pause(5) returned %d different pauses, want at least 50", len(seen))
	}
}

func TestBackoffNext(t *testing.T) {
	b := ctxtime.Backoff{First: 4, Max: 15}
	for last, want := range map[time.Duration]time.Duration{0: 4, 1: 4, 4: 8, 7: 14, 8: 15, math.MaxInt64: 15} {
		if got := b.Next(last); got != want {
			t.Errorf("Next(%v) = %v, want %v", last, got, want)
		}
	}
}
