package site

import (
	"net/http"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
)

// TestRequestsWhileStarting: as after a power failure, requests arrive before the task, and then before it listens.
func TestRequestsWhileStarting(t *testing.T) {
	inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
		expect := func(answer, cause string, withoutTask, gatewayErrors uint64) {
			t.Helper()
			n.want(answer, "https://a.test/")
			got := n.Counts()[0]
			if got.Cause != cause || got.WithoutTask.Count != withoutTask || got.GatewayErrors.Count != gatewayErrors {
				t.Errorf("got %+v, want the cause %q", got, cause)
			}
		}
		n.sites("s", "a.test:80")
		expect("503 503 Service Unavailable", api.CauseNoTask, 1, 0)
		n.task("s", "t", nil)
		expect("502 502 Bad Gateway", api.CauseStarting, 1, 0)
		<-time.After(bootTime)
		expect("502 502 Bad Gateway", api.CauseRefused, 1, 1)
	})
}

func TestOccasionalFailures(t *testing.T) {
	inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
		expect := func(want api.RecentFailures) {
			t.Helper()
			if got := n.Counts()[0].GatewayErrors; got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
		n.sites("s", "a.test:80")
		n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/upstream" {
				w.WriteHeader(http.StatusBadGateway)
			}
			reporting("t")(w, r)
		})
		for _, path := range []string{"/upstream", "/", "/error", "/upstream", "/"} {
			n.do("GET", "https://a.test"+path, nil)
		}
		expect(api.RecentFailures{Count: 1, Cause: api.CauseTask, OneClient: true})
		<-time.After(40 * time.Minute)
		n.do("GET", "https://a.test/crash", nil, "User-Agent", "another")
		expect(api.RecentFailures{Count: 2, Cause: api.CauseNoAnswer})
		<-time.After(40 * time.Minute)
		expect(api.RecentFailures{Count: 1, Age: 2400, Cause: api.CauseNoAnswer, OneClient: true})
		<-time.After(40 * time.Minute)
		expect(api.RecentFailures{})
	})
}
