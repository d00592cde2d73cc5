package netstack

import (
	"testing"
	"time"
)

func TestHandshakesTakeTurns(t *testing.T) {
	var turns handshakeTurns
	begin := func(port uint16) (end func()) {
		t.Helper()
		end, err := turns.begin(t.Context(), port, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		return end
	}
	for range maxHandshakes - 1 {
		begin(80)
	}
	endLast := begin(80)
	begin(81)
	if _, err := turns.begin(t.Context(), 80, time.Millisecond); !timedOut(err) {
		t.Errorf("one handshake too many: %v", err)
	}
	endLast()
	begin(80)
}
