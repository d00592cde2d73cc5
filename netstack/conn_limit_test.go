package netstack

import (
	"net/netip"
	"testing"
)

// fill acquires for a client until that fails, and returns how often it succeeded.
func fill(g *connLimit, client byte) (n int) {
	for g.Acquire(netip.AddrFrom4([4]byte{192, 0, 2, client})) {
		n++
	}
	return n
}

func TestConnLimitIsFair(t *testing.T) {
	g := newConnLimit(100, 100)
	greedy, second, third := fill(g, 1), fill(g, 2), fill(g, 3)
	if greedy != 75 || second < 15 || third < 1 {
		t.Errorf("three clients got %d, %d and %d of 100", greedy, second, third)
	}
	for range greedy {
		g.Release(netip.MustParseAddr("192.0.2.1"))
	}
	if n := fill(g, 3); n < 50 {
		t.Errorf("after the release: %d", n)
	}

	// Four clients at their own limit would use up everything.
	g = newConnLimit(25, 100)
	for client := range byte(4) {
		if n := fill(g, client); n < 10 || n > 25 {
			t.Errorf("client %d got %d", client, n)
		}
	}
	if n := fill(g, 5); n < 1 {
		t.Error("four greedy clients left nothing for the fifth")
	}
}

func (l *connLimit) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.used
}
