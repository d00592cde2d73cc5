package validate

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// TestTaskLimit: a service that got more tasks from an earlier version can be changed, scaled down and rolled back, but
// does not grow.
func TestTaskLimit(t *testing.T) {
	replicas := func(n uint64) *state.Service {
		s := &state.Service{}
		s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &n}
		return s
	}
	job := func(atOnce, total uint64) *state.Service {
		s := &state.Service{}
		s.Spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{MaxConcurrent: &atOnce, TotalCompletions: &total}
		return s
	}
	scaledDown := replicas(1)
	scaledDown.PreviousSpec = &replicas(70_000).Spec
	for name, tt := range map[string]struct {
		s, old *state.Service
		want   string
	}{
		"at the limit":       {s: replicas(50_000)},
		"above it":           {s: replicas(50_001), want: "Number of replicas must be at most 50000"},
		"scaled above it":    {replicas(50_001), replicas(3), "at most 50000"},
		"stays above it":     {s: replicas(70_000), old: replicas(70_000)},
		"shrinks":            {s: replicas(60_000), old: replicas(70_000)},
		"grows":              {replicas(70_001), replicas(70_000), "at most 70000"},
		"rolls back":         {s: replicas(70_000), old: scaledDown},
		"a long job":         {s: job(10, 1_000_000)},
		"a short job":        {s: job(1_000_000, 10)},
		"a job, all at once": {s: job(50_001, 50_001), want: "Maximum concurrent jobs must be at most 50000"},
	} {
		err := checkTaskCount(tt.s, tt.old)
		if (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%s: got %v, want %q", name, err, tt.want)
		}
	}
}
