package control

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// A deploy that has succeeded is watched for crash loops, which takes no step while the store stays the same.
func TestWatchedDeployRests(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		_, err := w.submit("web=app:1")
		w.must(err)
		w.settle()
		w.endTerm()
		var clockReads atomic.Int64 // one for each pass, and one for each step
		w.backend.Now = func() time.Time {
			clockReads.Add(1)
			return time.Now()
		}
		w.elect()
		w.pass(time.Minute + ctxtime.UntilAligned(idleLook) + idleLook/2) // between two passes
		stepsIn := func(d time.Duration) int64 {
			clockReads.Store(0)
			w.pass(d)
			return clockReads.Load() - int64(d/idleLook)
		}
		if got, want := stepsIn(time.Minute), int64(time.Minute/watchLook); got != want {
			t.Errorf("%d steps in a minute, want %d", got, want)
		}
		for range 2 {
			w.must(w.propose(updateOp(w.store.View().Cluster().Clone())))
			if got := stepsIn(idleLook); got != 1 {
				t.Errorf("%d steps after a commit", got)
			}
		}
	})
}
