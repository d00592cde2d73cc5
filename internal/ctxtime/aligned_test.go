package ctxtime_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestAlignedTicks(t *testing.T) {
	for _, start := range []time.Duration{0, time.Nanosecond, 999 * time.Millisecond} {
		bubbletest.Test(t, func(t *testing.T) {
			began := time.Now() // a whole second
			ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
			defer cancel()
			<-time.After(start)
			var got []time.Duration
			for now := range ctxtime.AlignedTicks(ctx, time.Second) {
				got = append(got, now.Sub(began))
				<-time.After(300 * time.Millisecond)
			}
			if want := []time.Duration{time.Second, 2 * time.Second, 3 * time.Second}; !slices.Equal(got, want) {
				t.Errorf("started after %v: ticks after %v, want %v", start, got, want)
			}
		})
	}
}
