package deploy

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
)

// A deploy that is tried again after its undo is not judged by the task that failed the first time.
func TestFailureOfAnEarlierTry(t *testing.T) {
	began := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	task := func(is, wanted swarm.TaskState, since time.Duration) Task {
		return Task{
			ID: string(is), Slot: 1, DesiredState: wanted, Status: swarm.TaskStatus{State: is},
			UpToDate: is == swarm.TaskStateRejected, Since: began.Add(since),
		}
	}
	old := task(swarm.TaskStateRunning, swarm.TaskStateRunning, -time.Hour)
	rejected := func(since time.Duration) Task { return task(swarm.TaskStateRejected, swarm.TaskStateShutdown, since) }
	for name, tt := range map[string]struct {
		tasks []Task
		fails bool
	}{
		"the update is yet to begin":     {tasks: []Task{old, rejected(-time.Minute)}},
		"this deploy's task is rejected": {tasks: []Task{old, rejected(time.Second)}, fails: true},
		"the slot was given up before":   {tasks: []Task{rejected(-time.Minute)}, fails: true},
	} {
		s := &Service{Tasks: tt.tasks}
		if last, _ := new(run).placeFailure(s, s.places()[0], began); (last != nil) != tt.fails {
			t.Errorf("%s: the failure is %+v", name, last)
		}
	}
}
