package deploy

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
)

func TestProgressNamesTheOldTask(t *testing.T) {
	const waits = "0 out of 1 tasks, waits for the old task to finish, within its stop_grace_period of 5m0s"
	for oldState, want := range map[swarm.TaskState]string{
		swarm.TaskStateRunning:  waits,
		swarm.TaskStateShutdown: "0 out of 1 tasks, ready",
	} {
		old := Task{Slot: 1, DesiredState: swarm.TaskStateShutdown}
		old.Status.State = oldState
		old.Spec.ContainerSpec = &swarm.ContainerSpec{StopGracePeriod: new(5 * time.Minute)}
		next := Task{Slot: 1, DesiredState: swarm.TaskStateReady, UpToDate: true}
		next.Status.State = swarm.TaskStateReady
		s := &Service{Tasks: []Task{old, next}}

		if got := new(run).count(s, time.Time{}).text(s); got != want {
			t.Errorf("with an old task in the state %s, the line is %q, want %q", oldState, got, want)
		}
	}
}
