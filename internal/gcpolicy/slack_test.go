package gcpolicy

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestTrimIfGrown(t *testing.T) {
	const mib = 1 << 20
	var slack Slack
	var trims int
	want := func(when string, total int) {
		t.Helper()
		slack.TrimIfGrown(func() {
			trims++
			debug.FreeOSMemory()
		})
		if trims != total {
			t.Fatalf("%s: %d trims, want %d", when, trims, total)
		}
	}
	allocate := func(size int) []byte { return make([]byte, size) }

	live := allocate(64 * mib)
	runtime.GC()
	runtime.KeepAlive(allocate(32 * mib))
	want("after a burst", 1)
	want("after nothing", 1)

	runtime.KeepAlive(allocate(mib))
	want("after a little garbage", 1)

	runtime.KeepAlive(allocate(16 * mib))
	want("after more garbage", 2)
	runtime.KeepAlive(live)
}
