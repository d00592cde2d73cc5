package apiserver

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func asJob(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}} }

// TestRunOnRequest: only a job that allows it gets a run, and only one at a time.
func TestRunOnRequest(t *testing.T) {
	_, c := startManager(t)
	daily := withLabel(state.LabelSchedule, "@daily")
	strict := func(s *swarm.ServiceSpec) { s.Labels[state.LabelManual] = "false" }
	for want, s := range map[string]swarm.ServiceSpec{
		"is not a job":                spec("web"),
		"runs whenever it is updated": spec("once", asJob),
		"runs only on its schedule":   spec("strict", asJob, daily, strict),
	} {
		_, err := api.New(c).Run(t.Context(), create(t, c, s))
		wantText(t, err, want)
	}
	id := create(t, c, spec("dump", asJob, daily))
	if at := inspect(t, c, id).JobStatus.LastExecution; !at.IsZero() {
		t.Errorf("a new job was last executed at %s", at)
	}
	if run, err := api.New(c).Run(t.Context(), id); err != nil || run.Iteration != 1 {
		t.Errorf("run %+v, %v", run, err)
	}
	_, err := api.New(c).Run(t.Context(), id)
	wantText(t, err, "has a run in progress")
}
