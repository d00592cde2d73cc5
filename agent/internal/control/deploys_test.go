package control

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// A deploy that changes only a site's port starts no update, so its outcome depends on the tasks that stay.
func TestOutcomeOfAnotherPort(t *testing.T) {
	spec := func(sites string) swarm.ServiceSpec {
		return swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "shop_web",
			Labels: map[string]string{state.LabelWeb: sites}}}
	}
	const unserved = "service shop_web: a task does not listen on port 8080, which its new site needs"
	for _, c := range []struct {
		name, deployed string
		listens        []uint16
		started, asked time.Duration // after the deploy
		want           state.Outcome
		why            string
	}{
		{"listens", "shop.test:8080", []uint16{8080}, -time.Hour, time.Second, state.DeploySucceeded, ""},
		{"may still listen", "shop.test:8080", nil, -time.Hour, 25 * time.Second, state.DeployInProgress, ""},
		{"does not listen", "shop.test:8080", nil, -time.Hour, 31 * time.Second, state.DeployFailed, unserved},
		{"has just started", "shop.test:8080", nil, 20 * time.Second, 40 * time.Second, state.DeployInProgress, ""},
		{"a later task", "shop.test:8080", nil, time.Hour, 2 * time.Hour, state.DeploySucceeded, ""},
		{"changed by hand", "shop.test:80", nil, -time.Hour, time.Hour, state.DeploySucceeded, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			applied := time.Now()
			d := &state.Deploy{Applied: applied, Services: []state.DeployedService{{Spec: spec(c.deployed)}}}
			d.CreatedAt = applied
			s := &state.Service{ID: "s", Spec: spec("shop.test:8080"), PreviousSpec: new(spec("shop.test:80"))}
			task := &state.Task{ID: "t", ServiceID: "s", Slot: 1, DesiredState: swarm.TaskStateRunning,
				RunningAt: applied.Add(c.started), Status: swarm.TaskStatus{State: swarm.TaskStateRunning,
					PortStatus: state.Observed{Listens: c.listens}.PortStatus()}}
			v := viewOf(t, &state.Cluster{ID: "c", Level: state.DeployLevel}, s, task)
			v.Task("t").CreatedAt = task.RunningAt // the store sets its own time
			if got, why := outcomeOf(v, d, applied.Add(c.asked)); got != c.want || why.String() != c.why {
				t.Errorf("got %s (%s), want %s (%s)", got, why, c.want, c.why)
			}
		})
	}
}

// A full history keeps the way back of a deploy that may still be undone.
func TestDispensable(t *testing.T) {
	history := []*state.Deploy{
		{Number: 1, Outcome: state.DeploySucceeded},
		{Number: 2, Outcome: state.DeployFailed},
		{Number: 3, Outcome: state.DeploySuperseded},
		{Number: 4, Run: &state.DeployRun{Phase: state.PhaseRunning, Previous: 2}},
		{Number: 5, Run: &state.DeployRun{Phase: state.PhaseQueued}},
	}
	history[3].Run.Began, history[3].Applied = time.Now(), time.Now()
	if got := dispensable(history); got != history[2] {
		t.Errorf("got %+v, want deploy 3", got)
	}
}
