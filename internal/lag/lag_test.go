package lag

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// throttled returns a running meter whose process may run only for quota in each period, until the throttling is over.
func throttled(t *testing.T, quota, period, over time.Duration) *Meter {
	m, began := new(Meter), time.Now()
	go m.run(t.Context(), func(ctx context.Context, d time.Duration) error {
		due := time.Since(began) + d
		if due < over && due%period >= quota {
			d += period - due%period
		}
		return ctxtime.Sleep(ctx, d)
	}, func() bool { return false })
	return m
}

func TestShare(t *testing.T) {
	const ms, lasts = time.Millisecond, 20 * time.Minute
	for name, c := range map[string]struct {
		quota, period time.Duration
		least, most   float64
	}{
		"idle":              {100 * ms, 100 * ms, 0, 0},
		"busy":              {ms, 10 * ms, 0, 0},
		"a generous quota":  {70 * ms, 100 * ms, 0.03, 0.3},
		"a tenth of a core": {10 * ms, 100 * ms, 0.65, 0.9},
		"long freezes":      {time.Second, 10 * time.Second, 0.85, 1},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			m, began := throttled(t, c.quota, c.period, lasts), time.Now()
			<-time.After(lasts)
			if got := m.Share(began, time.Now()); got < c.least || got > c.most {
				t.Errorf("%s: lost %.2f of the time, want %v to %v", name, got, c.least, c.most)
			}
			if want := c.least > 0.5; m.Starved() != want {
				t.Errorf("%s: starved is not %v", name, want)
			}
			<-time.After(15 * time.Second)
			if m.Starved() {
				t.Errorf("%s: still starved at rest", name)
			}
		})
	}
}

func TestTimeoutLeavesOutLostTime(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct{ limit, frozen, want time.Duration }{
		"nothing is lost":          {5 * s, 0, 5 * s},
		"a freeze":                 {5 * s, 20 * s, 25 * s},
		"a short one stays finite": {5 * s, time.Hour, 50 * s},
		"a long one stays finite":  {60 * s, time.Hour, 180 * s},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, cancel := throttled(t, 0, c.frozen, c.frozen).WithTimeout(t.Context(), c.limit)
			defer cancel()
			<-ctx.Done()
			if got := time.Since(began); got != c.want || !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
				t.Errorf("%s: %v after %v, want %v", name, context.Cause(ctx), got, c.want)
			}
		})
	}
}

func TestStopDuringExtension(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		stop := throttled(t, 0, time.Hour, time.Hour).AfterFunc(5*time.Second, func() { t.Error("it has expired") })
		<-time.After(12 * time.Second)
		stop()
		<-time.After(time.Hour)
	})
}

func TestLongRunQueue(t *testing.T) {
	if got := runnable("14.47 13.27 14.92 31/156 10873\n"); got != 31 {
		t.Errorf("%d threads are runnable, want 31", got)
	}
	for rivals, want := range map[time.Duration]bool{0: false, 3: false, 12: true} {
		const slice, reading = 3 * time.Millisecond, 10 * time.Microsecond
		var worked time.Duration
		clock := func() time.Time {
			worked += reading
			return time.Time{}.Add(worked + worked.Truncate(slice)*rivals)
		}
		bubbletest.Test(t, func(t *testing.T) {
			m := new(Meter)
			go m.run(t.Context(), ctxtime.Sleep, func() bool { return failsTrial(clock) })
			<-time.After(time.Minute)
			if m.Starved() != want {
				t.Errorf("with %d rivals, starved is not %v", rivals, want)
			}
		})
	}
}
