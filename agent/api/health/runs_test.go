package health

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestRunProblems(t *testing.T) {
	run := func(ago time.Duration, err string) state.Run {
		return state.Run{Iteration: 1, Started: now.Add(-ago), Error: err}
	}
	pending := []swarm.Task{task(1, swarm.TaskStatePending, 0, "no suitable node")}
	failed := []swarm.Task{task(1, swarm.TaskStateFailed, 0, "exit 1")}
	for name, tc := range map[string]struct {
		runs           state.Runs
		tasks          []swarm.Task
		severity, want string
	}{
		"never run":       {runs: state.Runs{Next: now.Add(time.Hour)}},
		"a later success": {runs: state.Runs{Last: run(0, "")}, tasks: failed},
		"just begun":      {runs: state.Runs{Current: run(time.Second, "")}, tasks: pending},
		"failed long ago": {state.Runs{Last: run(99*time.Hour, "exit 1")}, nil, Error, "UTC: exit 1"},
		"failed, runs again": {
			state.Runs{Last: run(time.Hour, "exit 1"), Current: run(0, "")}, nil, Error, "failed its run",
		},
		"no node":   {state.Runs{Current: run(time.Hour, "")}, pending, Error, "UTC: no suitable node"},
		"not begun": {state.Runs{Next: now.Add(-time.Hour)}, nil, Error, "the leader has not started it"},
		"queued": {state.Runs{Next: now.Add(-time.Hour), Current: run(2*time.Hour, "")}, nil, Warning,
			"the previous run is still in progress"},
		"overlap": {state.Runs{Skipped: now, Overlap: true}, nil, Warning, "the previous run was still in progress"},
		"missed":  {state.Runs{Skipped: now}, nil, Warning, "had no leader"},
	} {
		s := swarm.Service{ID: "s", ServiceStatus: &swarm.ServiceStatus{DesiredTasks: tc.runs.Current.Iteration}}
		s.Spec.Labels = map[string]string{state.LabelSchedule: "@daily"}
		all := Swarm{Services: []swarm.Service{s}, Tasks: tc.tasks, Runs: map[string]state.Runs{"s": tc.runs}}
		got := append(all.Problems(now), Problem{})[0]
		if got.Severity != tc.severity || !strings.Contains(got.Text, tc.want) {
			t.Errorf("%s: %+v, want %s %q", name, got, tc.severity, tc.want)
		}
	}
}

// TestHookIsNoProblem: a new service that waits for its hook misses no tasks.
func TestHookIsNoProblem(t *testing.T) {
	hook := task(1, swarm.TaskStateRunning, 0, "")
	hook.Labels = map[string]string{state.LabelHook: state.PreStartName}
	s := swarm.Service{ID: "s", ServiceStatus: &swarm.ServiceStatus{DesiredTasks: 2},
		UpdateStatus: &swarm.UpdateStatus{State: swarm.UpdateStateUpdating, Message: state.PreStartRuns}}
	got := Swarm{Services: []swarm.Service{s}, Tasks: []swarm.Task{hook}}.Problems(now)
	if len(got) != 1 || got[0].Severity != Info || !strings.Contains(got[0].Text, state.PreStartRuns) {
		t.Errorf("problems: %+v", got)
	}
}

func TestLostHook(t *testing.T) {
	s := &swarm.Service{UpdateStatus: &swarm.UpdateStatus{Message: state.PreStartRuns}}
	hook := &swarm.Task{Status: swarm.TaskStatus{Message: state.UnreachableMessage, Err: "unreachable: node a is down"}}
	hook.Labels = map[string]string{state.LabelHook: state.PreStartName}
	want := "is not updated, because its pre_start is unreachable: node a is down"
	if p := lostHookProblem(s, []*swarm.Task{hook}); p.Severity != Warning || p.Text != want {
		t.Errorf("%+v", p)
	}
}
