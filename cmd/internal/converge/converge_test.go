package converge

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

func TestHopeless(t *testing.T) {
	now := time.Now()
	task := func(id string, state, desired swarm.TaskState, err string) swarm.Task {
		return swarm.Task{ID: id, Slot: 1, DesiredState: desired, CreatedAt: now,
			Status: swarm.TaskStatus{State: state, Err: err}}
	}
	failed := func(id string) swarm.Task { return task(id, swarm.TaskStateFailed, swarm.TaskStateShutdown, "exit 1") }
	rejected := func(id string) swarm.Task {
		return task(id, swarm.TaskStateRejected, swarm.TaskStateShutdown, "no image")
	}
	waiting := task("w", swarm.TaskStateReady, swarm.TaskStateReady, "")
	limit := uint64(1)
	for _, c := range []struct {
		name   string
		policy *swarm.RestartPolicy
		tasks  []swarm.Task
		want   string
	}{
		{"nothing yet", nil, nil, ""},
		{"one failure", nil, []swarm.Task{failed("a"), waiting}, ""},
		{"three failures", nil, []swarm.Task{failed("a"), failed("b"), failed("c"), waiting},
			"ended 3 times (failed): exit 1"},
		{"rejected once", nil, []swarm.Task{rejected("a"), waiting}, ""},
		{"rejected twice, another try runs", nil, []swarm.Task{rejected("a"), rejected("b"), waiting}, ""},
		{"rejected twice", nil, []swarm.Task{rejected("a"), rejected("b")}, "ended 2 times (rejected): no image"},
		{"no restarts", &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}, []swarm.Task{failed("a")},
			"ended once (failed)"},
		{"one restart", &swarm.RestartPolicy{MaxAttempts: &limit}, []swarm.Task{failed("a"), failed("b")},
			"ended 2 times"},
		{"has done its work", &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure},
			[]swarm.Task{task("a", swarm.TaskStateComplete, swarm.TaskStateShutdown, "")}, ""},
		{"scaled down", nil, []swarm.Task{task("a", swarm.TaskStateShutdown, swarm.TaskStateShutdown, ""),
			task("b", swarm.TaskStateRunning, swarm.TaskStateShutdown, "")}, ""},
	} {
		w := &Watch{since: time.Now()}
		err := w.persistentFailure(&snapshot{tasks: c.tasks, service: swarm.Service{Spec: swarm.ServiceSpec{
			Annotations: swarm.Annotations{Name: "web"}, TaskTemplate: swarm.TaskSpec{RestartPolicy: c.policy},
		}}})
		switch {
		case c.want == "" && err != nil:
			t.Errorf("%s: %v", c.name, err)
		case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%s: %v, not %q", c.name, err, c.want)
		}
	}
}

// A deploy begins to watch a stack only after all services are deployed, which may take long. Tasks that failed in the
// meantime count as the deploy's failures; tasks that failed long before do not.
func TestHopelessLate(t *testing.T) {
	began := time.Now().Add(-time.Hour)
	for after, counts := range map[time.Duration]bool{-time.Minute: false, time.Minute: true} {
		w := &Watch{since: began}
		err := w.persistentFailure(&snapshot{
			service: swarm.Service{Spec: swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{
				RestartPolicy: &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone},
			}}},
			tasks: []swarm.Task{{
				ID: "a", Slot: 1, DesiredState: swarm.TaskStateShutdown, CreatedAt: began.Add(after),
				Status: swarm.TaskStatus{State: swarm.TaskStateFailed},
			}},
		})
		if (err != nil) != counts {
			t.Errorf("a task made %v after the beginning: %v", after, err)
		}
	}
}

// A signal ends the wait with an error that says what continues, even while the node does not answer.
func TestConvergeInterrupted(t *testing.T) {
	node, err := command.DialHost("unix:///nowhere/s")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	err = Wait(ctx, &command.Program{Out: io.Discard}, node, "web", Options{})
	if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "goes on in the background") {
		t.Errorf("Wait = %v, want the interruption, and what goes on", err)
	}
}

// A service can run although a node cannot open its port. The user gets one warning.
func TestConvergeComplaints(t *testing.T) {
	task := func(slot int, err string) swarm.Task {
		return swarm.Task{Slot: slot, NodeID: "n", DesiredState: swarm.TaskStateRunning,
			Status: swarm.TaskStatus{State: swarm.TaskStateRunning, Err: err}}
	}
	replicas := uint64(3)
	service := swarm.Service{Spec: swarm.ServiceSpec{Mode: swarm.ServiceMode{
		Replicated: &swarm.ReplicatedService{Replicas: &replicas},
	}}}
	w := &Watch{show: output.Silent{}}
	w.updateLines(&snapshot{
		service: service, nodes: map[string]swarm.Node{"n": {ID: "n"}}, wanted: 3,
		tasks: []swarm.Task{task(1, "port 80 is busy"), task(2, ""), task(3, "port 80 is busy")},
	})
	if diff := cmp.Diff([]string{"port 80 is busy"}, w.warnings); diff != "" {
		t.Error(diff)
	}
}
