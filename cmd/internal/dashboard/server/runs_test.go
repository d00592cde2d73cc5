package server

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/state"
)

func TestRunsRow(t *testing.T) {
	task := func(iteration uint64, from, to int64, end swarm.TaskState, why string) swarm.Task {
		return swarm.Task{ServiceID: "job", Slot: 1, JobIteration: &swarm.Version{Index: iteration},
			CreatedAt: time.UnixMilli(from),
			Status:    swarm.TaskStatus{State: end, Err: why, Timestamp: time.UnixMilli(to)}}
	}
	s := &swarm.Service{ID: "job"}
	s.Spec.Labels = map[string]string{state.LabelManual: "false"}
	got := newRunsRow(s, state.Runs{
		Last:    state.Run{Iteration: 4, Started: time.UnixMilli(40), Ended: time.UnixMilli(45), Error: "too long"},
		Current: state.Run{Iteration: 5, Started: time.UnixMilli(50)},
	}, []swarm.Task{
		task(1, 10, 12, swarm.TaskStateFailed, "exit 1"), task(1, 13, 15, swarm.TaskStateComplete, ""),
		task(2, 20, 22, swarm.TaskStateFailed, "exit 2"),
		task(3, 30, 31, swarm.TaskStateRunning, ""), // lost with its node
		task(4, 41, 44, swarm.TaskStateShutdown, ""),
		{ServiceID: "other", JobIteration: &swarm.Version{Index: 9}},
	})
	want := &runsRow{Current: 50, Last: 45, Failed: true, History: []runRow{
		{ID: 5, Started: 50, Running: true},
		{ID: 4, Started: 40, Ended: 45, Failed: true, Error: "too long"},
		{ID: 3, Started: 30, Failed: true},
		{ID: 2, Started: 20, Ended: 22, Failed: true, Error: "exit 2"},
		{ID: 1, Started: 10, Ended: 15},
	}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
