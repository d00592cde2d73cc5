package gcpolicy

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestHeadroom(t *testing.T) {
	const size = 64 << 20
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	live := make([]byte, size)
	debug.FreeOSMemory()

	if got := Headroom(); got < size/2 || got > 2*size {
		t.Errorf("a trimmed heap with %d live bytes may grow by %d", size, got)
	}
	runtime.KeepAlive(live)
}
