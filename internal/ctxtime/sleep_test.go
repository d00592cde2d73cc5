package ctxtime_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestSleep(t *testing.T) {
	stop := errors.New("stop")
	for _, c := range []struct {
		name string
		end  time.Duration // of the context
		took time.Duration
		err  error
	}{
		{"sleeps for the whole time", time.Hour, time.Minute, nil},
		{"ends with the context", time.Second, time.Second, stop},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeoutCause(t.Context(), c.end, stop)
				defer cancel()
				begin := time.Now()
				err := ctxtime.Sleep(ctx, time.Minute)
				if took := time.Since(begin); !errors.Is(err, c.err) || took != c.took {
					t.Errorf("slept %v, error %v; want %v, %v", took, err, c.took, c.err)
				}
			})
		})
	}
}

func TestTicks(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		start, n := time.Now(), 0
		for now := range ctxtime.Ticks(ctx, time.Second) {
			n++
			if now.Sub(start) != time.Duration(n)*time.Second {
				t.Errorf("tick %d came after %v", n, now.Sub(start))
			}
		}
		if n != 3 || time.Since(start) != 3500*time.Millisecond {
			t.Errorf("the loop ended after %d ticks and %v", n, time.Since(start))
		}
	})
}
