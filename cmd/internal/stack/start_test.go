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
