package stack

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// tasksIn returns tasks of one slot, the oldest first, from words like "DESIRED/STATE" or "DESIRED/STATE/HOOK".
func tasksIn(words string) (tasks []swarm.Task) {
	for i, word := range strings.Fields(words) {
		parts := append(strings.Split(word, "/"), "")
		t := swarm.Task{ID: fmt.Sprint(i), Slot: 1, DesiredState: swarm.TaskState(parts[0])}
		t.CreatedAt, t.Status.State = time.Unix(int64(i), 0), swarm.TaskState(parts[1])
		t.Labels = map[string]string{state.LabelHook: parts[2]}
		if parts[1] == state.UnreachableMessage {
			t.Status.State, t.Status.Message = swarm.TaskStateAssigned, state.UnreachableMessage
		}
		tasks = append(tasks, t)
	}
	return tasks
}

func TestStopProgress(t *testing.T) {
	for words, want := range map[string]string{
		"running/running":                        "waits for its turn false false",
		"shutdown/running":                       "stopping false false",
		"shutdown/shutdown":                      "stopped true false",
		"complete/complete":                      "stopped true false",
		"shutdown/unreachable":                   "stopped true true",
		"shutdown/shutdown complete/running/run": "stopped true false",
	} {
		p, unconfirmed := stopProgress(tasksIn(words))
		if got := fmt.Sprintln(p.text, p.done, unconfirmed); got != want+"\n" {
			t.Errorf("%s: got %q, want %q", words, got, want)
		}
	}
}

// The first task of each case is from before the start.
func TestStartWatch(t *testing.T) {
	const crash = " shutdown/failed"
	for words, want := range map[string]string{
		"shutdown/shutdown running/starting":                    "0 out of 1 tasks, starting",
		"shutdown/shutdown running/running":                     "1 out of 1 tasks, running: done",
		"shutdown/shutdown" + crash + crash + " ready/ready":    "0 out of 1 tasks, starting",
		"shutdown/shutdown" + crash + crash + crash:             "task 3 has failed",
		"shutdown/shutdown shutdown/failed/pre_start":           "task 1 has failed",
		"shutdown/shutdown shutdown/failed/run running/running": "1 out of 1 tasks, running: done",
		"shutdown/complete":                                     "has completed: done",
		"shutdown/shutdown shutdown/complete ready/ready":       "has completed: done",
		"shutdown/complete ready/ready":                         "0 out of 1 tasks, starting",
		"shutdown/failed":                                       "had failed before: done",

		"remove/shutdown shutdown/failed/pre_start complete/complete/pre_start": "0 out of 0 tasks, running: done",
	} {
		tasks, s, now := tasksIn(words), &swarm.Service{}, time.Now()
		w := newStartWatch(tasks[:1])
		if first := w.progress(s, tasks, now); first.done && strings.HasSuffix(words, "running/running") {
			t.Errorf("%s: a task that has only just started counts as stable", words)
		}
		p := w.progress(s, tasks, now.Add(state.DefaultMonitor))
		got := p.text
		if p.done {
			got += ": done"
		}
		if failed := w.failure(s, tasks); failed != nil {
			got = "task " + failed.ID + " has failed"
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", words, got, want)
		}
	}
}

func TestStartLeavesAReplicaFailed(t *testing.T) {
	for replicas, wantsError := range map[uint64]bool{1: false, 2: true} {
		s := &swarm.Service{}
		s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &replicas}
		tasks := tasksIn("shutdown/failed running/running")
		tasks[0].Slot, tasks[1].Slot = 2, 1

		w := newStartWatch(tasks)
		p := w.progress(s, tasks, time.Now())
		if err := w.leftFailed(); !p.done || (err != nil) != wantsError {
			t.Errorf("with %d replicas: %+v and %v, want an error: %t", replicas, p, err, wantsError)
		}
	}
}

func TestStartOutcome(t *testing.T) {
	w := newStartWatch(nil)
	for _, look := range []struct{ stackState, want string }{
		{state.StackAsleep, "Stack app has started, and is asleep again."},
		{"", "Stack app is running."},
	} {
		s := &swarm.Service{}
		s.Spec.Labels = map[string]string{state.LabelStackState: look.stackState}

		w.progress(s, nil, time.Now())
		if got := w.outcome("app"); got != look.want {
			t.Errorf("in the state %q: %q, want %q", look.stackState, got, look.want)
		}
	}
}
