package deploy

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestStartSuffices(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		exists  bool
		restart swarm.RestartPolicyCondition
		since   time.Time
		want    bool
	}{
		{since: time.Time{}},
		{since: now, want: true},
		{exists: true, since: now},
		{restart: swarm.RestartPolicyConditionNone, since: now},
		{restart: swarm.RestartPolicyConditionNone, since: now.Add(-2 * healthWait), want: true},
	} {
		var spec swarm.ServiceSpec
		spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: c.restart}
		d := &state.Deploy{
			Services: []state.DeployedService{{Spec: spec}},
			Run:      &state.DeployRun{Listed: []state.ListedService{{Name: "a"}}},
		}
		sw := &Swarm{Now: now, Services: map[string]*Service{}}
		if c.exists {
			sw.Services["a"] = &Service{}
		}
		if got := newRun(d, nil, sw).startSuffices("a", c.since); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
