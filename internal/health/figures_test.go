package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

func TestFailingSites(t *testing.T) {
	for name, c := range map[string]struct {
		tasks            uint64
		requests, errors float64
		want             bool
	}{
		"wrong port":  {1, 0.2, 0.2, true},
		"some errors": {1, 10, 9, false},
		"idle":        {1, 0, 0, false},
		"scaled to 0": {0, 1, 1, false},
	} {
		found := Swarm{
			Services: []swarm.Service{
				{ID: "s", ServiceStatus: &swarm.ServiceStatus{RunningTasks: c.tasks, DesiredTasks: c.tasks}},
			},
			Stats: ownapi.Stats{Sites: []ownapi.SiteStats{
				{Route: "a.test", ServiceID: "s", Requests: 5},
				{Route: "b.test", ServiceID: "s", Requests: c.requests, Errors: c.errors},
			}},
		}.Problems(now)
		names := func(p Problem) bool { return strings.Contains(p.Text, "fails every request for b.test") }
		if slices.ContainsFunc(found, names) != c.want {
			t.Errorf("%s: got %q", name, lines(found))
		}
	}
}
