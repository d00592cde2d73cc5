package stats

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// Rounds allocate and keep nothing for services and sites that nobody uses, but clients still see them.
func TestDormantServicesCostNothing(t *testing.T) {
	const dormant = 300
	s := newTestSwarm(t)
	s.work(1)
	before := testing.AllocsPerRun(20, s.step)
	histories := len(s.histories)

	for i := range dormant {
		service := replicated(fmt.Sprint("dormant", i))
		service.Spec.Labels[state.LabelWeb] = fmt.Sprintf("s%d.test:80", i)
		s.apply(state.Create, service)
	}
	if after := testing.AllocsPerRun(20, s.step); after > before+dormant/10 {
		t.Errorf("a round allocates %v times, and %v times with %d dormant services", before, after, dormant)
	}
	equal(t, "histories", len(s.histories), histories)

	stats := s.Stats()
	equal(t, "services", len(stats.Services), 2+dormant)
	equal(t, "sites", len(stats.Sites), dormant)
}

// The history of a service has zeros for the time in which it was dormant, both during that time and afterwards.
func TestHistoryOfDormantService(t *testing.T) {
	s := newTestSwarm(t)
	var n uint64
	run := func(d time.Duration, hasTask bool) {
		for range d / (10 * time.Second) {
			n++
			s.work(n)
			if !hasTask {
				s.reports["a"].Tasks, s.reports["a"].Pairs = nil, nil
			}
			s.step()
		}
	}
	check := func(when string, want ...float32) {
		t.Helper()
		h := s.Service("web").History
		equal(t, when+": the memory", slices.Compact(slices.Clone(h.Memory)), want)
		equal(t, when+": the last time", h.Times[len(h.Times)-1], s.clock.Unix())
		for i := 1; i < len(h.Times); i++ {
			if step := h.Times[i] - h.Times[i-1]; step <= 0 || step > 70 {
				t.Errorf("%s: row %d is %d s after the one before", when, i, step)
			}
		}
	}
	const awake, asleep = true, false

	run(time.Minute, awake)
	rows := len(s.histories["web"])
	run(time.Hour, asleep)
	check("asleep", 100, 0)
	equal(t, "rows that are kept", len(s.histories["web"]), rows)

	run(time.Minute, awake)
	check("awake again", 100, 0, 100)
}
