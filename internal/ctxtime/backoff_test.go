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
