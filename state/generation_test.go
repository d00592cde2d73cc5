package state

import (
	"testing"
	"time"
)

func TestOrderOfGenerations(t *testing.T) {
	now := time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)
	restore := func(from *Cluster, at time.Time) *Cluster {
		c := from.Clone()
		c.BeginGeneration("", at)
		c.Spec.Labels[LabelRestored] = at.Format(time.RFC3339Nano)
		return c
	}
	wantOrder := func(what string, earlier, later *Cluster) {
		t.Helper()
		if earlier.Generation() >= later.Generation() {
			t.Errorf("%s: %q is not before %q", what, earlier.Generation(), later.Generation())
		}
	}

	first := &Cluster{ID: "swarm"}
	drill := restore(first, now)
	successor := restore(first, now.Add(time.Hour))
	drill.EndRestore()
	wantOrder("a node returns to an old drill", drill, successor)

	behind := restore(successor, now.AddDate(-1, 0, 0))
	wantOrder("a restore with a clock that is behind", successor, behind)

	forced := successor.Clone()
	forced.ForceGeneration()
	wantOrder("a forced cluster follows the other managers", successor, forced)
	wantOrder("a forced cluster stays replaced", forced, behind)

	first.BeginGeneration(behind.Generation(), now)
	wantOrder("a replaced swarm takes over again", behind, first)
}
