package apiserver

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func TestProbeLabel(t *testing.T) {
	_, c := startManager(t)
	_, err := c.ServiceCreate(t.Context(), spec("x", withLabel(state.LabelProbe, "yes")), swarm.ServiceCreateOptions{})
	wantText(t, err, `must be "true" or "false"`)
}

// With probes, a change of only a site's port is an update from its first moment, and the task says what it lacks.
func TestSiteKeepsItsPort(t *testing.T) {
	fc, c := startManager(t)
	id := create(t, c, spec("web", withLabel(state.LabelWeb, "a.test:80")))
	addTask(t, fc, id, "web1task", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	s := inspect(t, c, id)
	s.Spec.Labels = map[string]string{state.LabelWeb: "a.test:81", state.LabelProbe: "true"}
	if _, err := c.ServiceUpdate(t.Context(), id, s.Version, s.Spec, swarm.ServiceUpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	if st := inspect(t, c, id).UpdateStatus; st == nil || st.State != swarm.UpdateStateUpdating {
		t.Errorf("the update's status is %+v", st)
	}
	task, _, err := c.TaskInspectWithRaw(t.Context(), "web1task")
	if want := "a site stays on its former port, because a task does not listen on port 81"; err != nil ||
		task.Status.Err != want {
		t.Errorf("%q, %v, want %q", task.Status.Err, err, want)
	}
	// A site that is unserved would fail a deploy before the update's timeout.
	if got, want := reason.TaskErr(&task).Reason, (reason.Reason{Code: reason.PortsStay, Port: 81}); got != want {
		t.Errorf("the reason is %+v, want %+v", got, want)
	}
}
