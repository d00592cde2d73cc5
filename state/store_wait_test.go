package state

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestTicks(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		store := New()
		var looks, ticks atomic.Int64
		hasWork := func(v View) bool {
			looks.Add(1)
			return v.Index() == 2
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for range TicksWhile(ctx, store, time.Second, hasWork) {
				ticks.Add(1)
			}
		}()
		<-time.After(time.Second / 2)
		for i, tt := range []struct {
			name         string
			wait         time.Duration
			looks, ticks int64
		}{
			{"a commit without work", time.Hour, 1, 0},
			{"a commit with work", 3 * time.Second, 4, 3},
			{"the work ends", time.Hour, 2, 1},
		} {
			looks.Store(0)
			ticks.Store(0)
			if err := store.Apply(uint64(i+1), Batch{}); err != nil {
				t.Fatal(err)
			}
			<-time.After(tt.wait)
			if looks.Load() != tt.looks || ticks.Load() != tt.ticks {
				t.Errorf("%s: %d looks and %d ticks, want %d and %d", tt.name, looks.Load(), ticks.Load(), tt.looks,
					tt.ticks)
			}
		}
		cancel()
		<-ended
	})
}
