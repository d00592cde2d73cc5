package stats

import (
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
)

// A history reaches back for hours within its limit. It keeps averages, restarts, and the newest rows as they were.
func TestHistoryIsBounded(t *testing.T) {
	for _, limit := range []int{minRows, 100, maxRows} {
		var h history
		now := time.Unix(1e9, 0)
		const rounds = 8 * 720 // eight hours
		for i := range rounds {
			now = now.Add(minInterval)
			restarts := uint64(0)
			if i == rounds/2 || i == rounds/2+1 {
				restarts = 1
			}
			allowed := limit
			if i < rounds/4 {
				allowed = maxRows // the swarm has grown since
			}
			h = h.add(newRow(now, api.Usage{CPU: float64(i % 2), Memory: 5}, restarts), allowed)
			if cap(h) > allowed {
				t.Fatalf("limit %d: room for %d rows", allowed, cap(h))
			}
		}
		c := h.columns()
		n, restarts := len(c.Times), float32(0)
		for _, r := range c.Restarts {
			restarts += r
		}
		if age := now.Sub(time.Unix(c.Times[0], 0)); age > past || age < past*3/4 || !slices.IsSorted(c.Times) {
			t.Errorf("limit %d: it reaches back %v: %v", limit, age, c.Times)
		}
		if c.CPU[1] < 0.4 || c.CPU[1] > 0.6 || c.Memory[1] != 5 || restarts != 2 {
			t.Errorf("limit %d: an old row has CPU %v, memory %v; %v restarts", limit, c.CPU[1], c.Memory[1], restarts)
		}
		equal(t, "the newest rows", c.CPU[n-4:], []float32{0, 1, 0, 1})
		h = h.add(newRow(now.Add(-time.Hour), api.Usage{}, 0), limit)
		if !slices.IsSorted(h.columns().Times) {
			t.Errorf("limit %d: out of order after the clock was set back", limit)
		}
	}
}
