package bubbletest

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// With synctest.Test, the race detector and two processors, this crashes.
func TestTimersThatAreDueAtOnce(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	Test(t, func(*testing.T) {
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				for range 5000 {
					all.Add(1)
					time.AfterFunc(0, all.Done)
				}
			})
		}
		all.Wait()
	})
	if after := runtime.GOMAXPROCS(0); after != before {
		t.Errorf("GOMAXPROCS is %d after the test, and was %d", after, before)
	}
}
