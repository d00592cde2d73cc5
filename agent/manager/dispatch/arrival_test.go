package dispatch

import (
	"testing"
	"time"
)

func TestNewLeaderAwaitsNodes(t *testing.T) {
	t.Parallel()
	const grace = gracePeriods * DefaultPeriod
	for name, c := range map[string]struct{ aliveFor, arrivalsFor, want time.Duration }{
		"dead":                     {want: grace},
		"others arrive quickly":    {arrivalsFor: time.Second, want: grace},
		"others arrive slowly":     {arrivalsFor: 20 * time.Second, want: 20*time.Second + DefaultTimeout},
		"it answers, and dies":     {aliveFor: 9 * time.Second, want: 9 * time.Second},
		"it never opens a session": {aliveFor: time.Hour, want: arrivalTime},
	} {
		m, clk := termWith(0, 0)
		age := func() time.Duration { return clk.Now().Sub(m.began) }
		m.cfg.Alive = func(string) bool { return age() < c.aliveFor }
		m.deadlines["late"] = m.began.Add(grace)
		for len(m.removeSilent()) == 0 && age() < time.Hour {
			if age() <= c.arrivalsFor {
				m.lastArrival = clk.Now()
			}
			m.hear("self", clk.Now())
			clk.step(tick)
		}
		if got := age(); got < c.want || got > c.want+DefaultPeriod+tick {
			t.Errorf("%s: down after %v, want %v", name, got, c.want)
		}
	}
}
