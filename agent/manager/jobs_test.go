package manager

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestJobs(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		var always, quick, slow atomic.Int32 // how many calls are running
		counted := func(n *atomic.Int32, release <-chan struct{}) Job {
			return func(ctx context.Context) {
				n.Add(1)
				defer n.Add(-1)
				<-ctx.Done()
				<-release
			}
		}
		want := func(when string, want [3]int32) {
			t.Helper()
			synctest.Wait()
			if got := [3]int32{always.Load(), quick.Load(), slow.Load()}; got != want {
				t.Errorf("%s, %v calls run (always, quick, slow), want %v", when, got, want)
			}
		}
		ready, disk := make(chan struct{}), make(chan struct{})
		r := newJobRunner(Jobs{
			Always:  []Job{counted(&always, ready)},
			Leading: []Job{counted(&quick, ready), counted(&slow, disk)},
		})
		ctx, end := context.WithCancel(t.Context())

		r.start(ctx, ready)
		want("before the store is loaded", [3]int32{0, 0, 0})
		close(ready)
		want("on a follower", [3]int32{1, 0, 0})

		stop := r.lead(ctx)
		want("on the leader", [3]int32{1, 1, 1})
		stop()
		want("after the term, with a job that hangs", [3]int32{1, 0, 1})

		r.lead(ctx)
		want("in the next term", [3]int32{1, 1, 1})
		close(disk)
		want("once the job of the first term has ended", [3]int32{1, 1, 1})

		end()
		want("after the manager has stopped", [3]int32{0, 0, 0})
	})
}
