package dispatch

import (
	"testing"
	"time"
)

// After a quiet time a burst needs no gaps. An event that takes longer than the gap delays the next one more.
func TestPace(t *testing.T) {
	t.Parallel()
	p := pace{gap: 10 * time.Millisecond, burst: 3}
	now := time.Now()
	for i, want := range []time.Duration{0, 0, 0, 10, 20} {
		if got := p.wait(now); got != want*time.Millisecond {
			t.Errorf("%d at once: wait %s, want %d ms", i, got, want)
		}
		p.add(now, 0)
	}
	now = now.Add(40 * time.Millisecond)
	if got := p.wait(now); got != 0 {
		t.Errorf("after some time: wait %s", got)
	}
	p.add(now, 100*time.Millisecond)
	if got := p.wait(now); got != 90*time.Millisecond {
		t.Errorf("after a long event: wait %s", got)
	}
	if got := p.wait(now.Add(time.Hour)); got != 0 {
		t.Errorf("after a quiet time: wait %s", got)
	}
}
