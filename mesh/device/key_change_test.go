package device

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

// TestKeyChangeDuringResponse: processing a response while the private key changes causes no deadlock. A change of the
// key waits for the lock of each peer's exchange. So a response must not hold that lock while it waits for the key.
func TestKeyChangeDuringResponse(t *testing.T) {
	x := newTarget(t)
	x.identity.Lock()
	processed := make(chan error)
	go func() { processed <- x.handshake(x.genuine[1], meshtest.Endpoint{}) }()
	waits := func() bool {
		stacks := make([]byte, 1<<20)
		for s := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
			if strings.Contains(s, "(*Peer).complete") && strings.Contains(s, "RWMutex.RLock]") {
				return true
			}
		}
		return false
	}
	for end := time.Now().Add(time.Minute); !waits(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the response does not wait for the key")
		}
	}
	if x.peer.exchange.TryLock() {
		x.peer.exchange.Unlock()
	} else {
		t.Error("the exchange's lock is held")
	}
	x.identity.Unlock()
	must(t, <-processed)
}
