package site

import (
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestSecondOpinion(t *testing.T) {
	inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
		var isBroken atomic.Bool
		var probes atomic.Int32
		n.sites("s", "a.test:80")
		n.task("s", "t", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.UserAgent() == probeName {
				probes.Add(1)
			}
			if isBroken.Load() || r.URL.Path == "/error" {
				w.WriteHeader(http.StatusInternalServerError)
			}
		}))
		visit := func(path string, wantProbes int32, wantFailure bool) {
			t.Helper()
			for range 2 * suspectAfter {
				n.do("GET", "https://a.test"+path, nil)
			}
			synctest.Wait()
			if got := n.Counts()[0]; got.FailsProbe != wantFailure || probes.Load() != wantProbes {
				t.Errorf("%s: got %d probes, and %+v", path, probes.Load(), got)
			}
		}

		visit("/error", 1, false)

		isBroken.Store(true)
		<-time.After(suspectEvery)
		visit("/wiki", 2, true)

		isBroken.Store(false)
		visit("/wiki", 2, false)
	})
}
