package converge

import (
	"encoding/json"
	"io"
	"net/http"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// story is a swarm with the service web and one task, which a function changes according to the time since the start.
type story struct {
	began  time.Time
	change func(after time.Duration, s *swarm.Service, task *swarm.Task)
}

// RoundTrip implements http.RoundTripper. A task without an ID is left out.
func (y story) RoundTrip(r *http.Request) (*http.Response, error) {
	s := swarm.Service{ID: "web"}
	s.Spec.Name = "web"
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "web:2"}
	task := swarm.Task{ID: "t", Slot: 1, DesiredState: swarm.TaskStateRunning,
		CreatedAt: y.began}
	task.Status.State = swarm.TaskStateRunning
	y.change(time.Since(y.began), &s, &task)

	var answer any = []any{}
	switch base := path.Base(r.URL.Path); {
	case base == "web":
		answer = s
	case base == "tasks" && task.ID != "":
		answer = []swarm.Task{task}
	}
	text, err := json.Marshal(answer)
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(string(text)))}, err
}

func TestOutcome(t *testing.T) {
	type change = func(time.Duration, *swarm.Service, *swarm.Task)
	later := func(do func(*swarm.Service)) change {
		return func(after time.Duration, s *swarm.Service, _ *swarm.Task) {
			if after > time.Second {
				do(s)
			}
		}
	}
	pending := func(_ time.Duration, _ *swarm.Service, task *swarm.Task) {
		task.Status = swarm.TaskStatus{State: swarm.TaskStatePending, Err: "no suitable node"}
	}
	job := swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}
	global := swarm.ServiceMode{Global: &swarm.GlobalService{}}
	completed := &swarm.UpdateStatus{State: swarm.UpdateStateCompleted}
	stopped := map[string]string{state.LabelStackState: state.StackStopped}

	for name, c := range map[string]struct {
		change change
		want   string
	}{
		"it runs": {later(func(*swarm.Service) {}), ""},
		"another update": {later(func(s *swarm.Service) { s.Spec.TaskTemplate.ContainerSpec.Image = "web:3" }),
			"was changed again"},
		"another label": {later(func(s *swarm.Service) { s.Spec.Labels = map[string]string{"a": "b"} }), ""},
		"a rollback": {later(func(s *swarm.Service) {
			s.Spec.TaskTemplate.ContainerSpec.Image = "web:1"
			s.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateRollbackPaused}
		}), "rollback paused"},
		"another number":  {later(func(s *swarm.Service) { *s.Spec.Mode.Replicated.Replicas = 0 }), "was scaled to 0"},
		"its stack stops": {later(func(s *swarm.Service) { s.Spec.Labels = stopped }), "was stopped with its stack"},
		"its stack was stopped": {func(_ time.Duration, s *swarm.Service, _ *swarm.Task) {
			s.Spec.Labels = stopped
		}, ""},
		"its dependencies never start": {func(_ time.Duration, s *swarm.Service, _ *swarm.Task) {
			s.Spec.Labels = map[string]string{state.LabelStackState: state.StackStarting}
		}, "after 10m0s: it waits for its dependencies"},
		"no node": {pending, "after 10m0s: no suitable node"},
		"no node for a job": {func(after time.Duration, s *swarm.Service, task *swarm.Task) {
			s.Spec.Mode = job
			pending(after, s, task)
		}, "after 10m0s: no suitable node"},
		"a long job": {func(after time.Duration, s *swarm.Service, task *swarm.Task) {
			s.Spec.Mode = job
			if after > 11*time.Minute {
				task.Status.State = swarm.TaskStateComplete
			}
		}, ""},
		"a constraint excludes all nodes": {func(_ time.Duration, s *swarm.Service, task *swarm.Task) {
			s.Spec.Mode, s.UpdateStatus, task.ID = global, completed, ""
			s.PreviousSpec = new(s.Spec)
			s.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.role==wroker"}}
		}, "no node can run service web"},
		"it had no node before": {func(_ time.Duration, s *swarm.Service, task *swarm.Task) {
			s.Spec.Mode, task.ID = global, ""
			s.PreviousSpec = new(s.Spec)
		}, ""},
		"an update has continued after a crash": {func(_ time.Duration, s *swarm.Service, task *swarm.Task) {
			s.UpdateStatus = completed
			s.Spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
			task.Status = swarm.TaskStatus{State: swarm.TaskStateFailed, Err: "exit 1"}
		}, "ended once (failed): exit 1"},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				node, err := client.NewClientWithOpts(
					client.WithHTTPClient(&http.Client{Transport: story{time.Now(), c.change}}))
				if err != nil {
					t.Fatal(err)
				}

				p := &command.Program{Out: io.Discard, Err: io.Discard}
				err = Wait(t.Context(), p, node, "web", Options{OwnSpec: true, Replicas: new(uint64(1))})
				if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
					t.Errorf("Wait = %v, want %q", err, c.want)
				}
			})
		})
	}
}
