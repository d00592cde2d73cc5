package facts

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// An engine that is away is told of at once, and given up only when it stays away.
func TestEngineWatch(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		s, err := config.NewSettings(config.Config{
			DataDir: "/d", Socket: "/s",
			Hostname: "h", ListenAddr: "127.0.0.1", EngineTimeout: time.Minute,
		})
		if err != nil {
			t.Fatal(err)
		}
		var mu sync.Mutex // timers call changed, too
		var told []dispatch.Facts
		var f *Facts
		f = newFacts(Config{
			Settings: s,
			Trusts:   func() []string { return nil },
			Changed: func() {
				mu.Lock()
				defer mu.Unlock()
				told = append(told, f.Get())
			},
		})
		close(f.looked)
		expect := func(what string, n int, problem string, leaving bool) {
			t.Helper()
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			if len(told) != n || told[n-1].EngineError != problem || told[n-1].Leaving != leaving {
				t.Errorf("%s: told %d times, last %+v", what, len(told), told[len(told)-1])
			}
		}
		away := errors.New("connection refused")
		f.Watch.Answered(away)
		expect("it is away", 1, "connection refused", false)
		<-time.After(59 * time.Second) // of the bubble
		f.Watch.Answered(errors.New("no such file"))
		f.Watch.Answered(nil)
		expect("it restarted", 2, "", false)
		<-time.After(time.Hour) // of the bubble
		f.Watch.Answered(away)
		<-time.After(time.Minute) // of the bubble
		expect("it stays away", 4, "connection refused", true)
		f.Watch.Answered(nil)
		expect("it is back", 5, "", false)
	})
}

func TestEngineWatchLeavesOutLostTime(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		w, began := &EngineWatch{patience: 30 * time.Second, lag: new(lag.Meter), changed: func() {}}, time.Now()
		w.Answered(errors.New("timeout"))
		<-time.After(20 * time.Second)
		w.lag.Lose(began)
		for _, want := range []bool{false, true} {
			<-time.After(20 * time.Second)
			if _, givenUp := w.State(); givenUp != want {
				t.Errorf("after %v, given up: %v", time.Since(began), givenUp)
			}
		}
	})
}
