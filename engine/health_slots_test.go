package engine

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestChecksWaitForASlot(t *testing.T) {
	for name, c := range map[string]struct {
		starved     bool
		check, want time.Duration
	}{
		"quick checks":                     {check: time.Millisecond, want: time.Millisecond},
		"hanging checks":                   {check: time.Hour, want: slotTime},
		"slow checks on a starved node":    {starved: true, check: time.Second, want: time.Second},
		"hanging checks on a starved node": {starved: true, check: time.Hour, want: 10 * slotTime},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			meter, began := new(lag.Meter), time.Now()
			if c.starved {
				go func() {
					for range ctxtime.Ticks(t.Context(), time.Millisecond) {
						meter.Lose(began)
					}
				}()
			}
			slots := newCheckSlots(meter)
			for range cap(slots.taken) + 1 {
				release, err := slots.acquire(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				defer release()
				time.AfterFunc(c.check, release)
			}
			if got := time.Since(began); got != c.want {
				t.Errorf("%s: the next check waited %v, want %v", name, got, c.want)
			}
		})
	}
}
