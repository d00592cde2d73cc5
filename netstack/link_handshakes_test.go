package netstack

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestHandshakesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var turns handshakeTurns
		begin := func(port uint16, want time.Duration) (end func()) {
			t.Helper()
			began := time.Now()
			end, err := turns.begin(t.Context(), port, time.Second)
			if waited := time.Since(began); err != nil || waited != want {
				t.Fatalf("waited %v, want %v: %v", waited, want, err)
			}
			return end
		}
		for range maxHandshakes - 1 {
			begin(80, 0)
		}
		begin(80, 0)()
		unanswered := begin(80, 0)
		begin(81, 0)()
		if _, err := turns.begin(t.Context(), 80, handshakeTurn/2); !timedOut(err) {
			t.Errorf("one handshake too many: %v", err)
		}
		begin(80, handshakeTurn/2)()
		synctest.Wait()
		unanswered() // its turn is over, so this must not wait
	})
}
