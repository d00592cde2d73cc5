package agent

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/bubbletest"
)

// Only a minute without work ends with a trim, and the work of a trim does not count.
func TestTrimWhileIdle(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		work := []time.Duration{time.Minute, 0, idleCPU, idleCPU + 1, time.Second} // of each minute
		began := time.Now()
		minute := func() int { return int(time.Since(began) / trimInterval) }
		var trimmed []int
		used := func() (sum time.Duration) {
			for _, d := range work[:minute()] {
				sum += d
			}
			return sum + time.Duration(len(trimmed))*time.Hour
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(len(work))*trimInterval+time.Second)
		defer cancel()
		_ = trimWhileIdle(ctx, used, func() { trimmed = append(trimmed, minute()) })
		if want := []int{2, 3, 5}; !slices.Equal(trimmed, want) {
			t.Errorf("trimmed after the minutes %v, want %v", trimmed, want)
		}
	})
}
