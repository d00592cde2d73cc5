package executor

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestSizesAreMeasuredRarely(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		var cache sizeCache
		var walks atomic.Uint64
		expect := func(what string, walkTakes time.Duration, want uint64) {
			t.Helper()
			began := time.Now()
			got := cache.get(t.Context(), func(context.Context) map[string]uint64 {
				walk := walks.Add(1)
				<-time.After(walkTakes)
				return map[string]uint64{"data": walk}
			})
			if waited := time.Since(began); got.bytes["data"] != want || waited > sizePatience {
				t.Errorf("%s: got the size of walk %d after %s, want walk %d", what, got.bytes["data"], waited, want)
			}
		}
		expect("the first list", time.Millisecond, 1)
		expect("a list right after it", time.Millisecond, 1)
		<-time.After(minSizeRest)
		expect("a slow walk begins", time.Minute, 1)
		expect("it goes on", time.Millisecond, 1)
		<-time.After(sizeRestFactor * time.Minute)
		expect("the rest after it", time.Millisecond, 2)
		<-time.After(time.Minute)
		expect("the end of the rest", time.Millisecond, 3)
	})
}
