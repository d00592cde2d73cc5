// Package bubbletest runs a test in a bubble of package testing/synctest, whose clock advances only when all its
// goroutines wait. Tests use it instead of synctest.Test, which can crash under the race detector.
package bubbletest

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

var running sync.Mutex // GOMAXPROCS belongs to the whole process

// Test is synctest.Test on one processor. A bubble's timer that is due at once runs on the thread that sets it, but all
// timers of a bubble share one context of the race detector. Two of them on two threads corrupt it, and the test ends
// with SIGSEGV (seen in Go 1.26; go.dev/issue/78156). The detector finds races on one processor, too.
func Test(t *testing.T, test func(*testing.T)) {
	t.Helper()
	running.Lock()
	defer running.Unlock()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, test)
}
