package worker

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestCopyAndReplicasTakeTurns(t *testing.T) {
	files := state.Task{ID: "files", ServiceID: "db", Slot: 1, Hook: true, OneOff: true, Files: true}
	replica := state.Task{ID: "replica", ServiceID: "db", Slot: 1}
	stopping, second, stranger := replica, replica, replica
	stopping.DesiredState, second.Slot, stranger.ServiceID = swarm.TaskStateShutdown, 2, "web"
	for name, tc := range map[string]struct {
		starts, other state.Task
		state         swarm.TaskState
		since         time.Duration
		waits         bool
	}{
		"a replica before the copy":    {replica, files, swarm.TaskStatePreparing, 0, true},
		"a replica during the copy":    {second, files, swarm.TaskStateRunning, time.Hour, true},
		"a replica after the copy":     {replica, files, swarm.TaskStateShutdown, 0, false},
		"another service":              {stranger, files, swarm.TaskStateRunning, 0, false},
		"beside a held replica":        {files, replica, swarm.TaskStateReady, 0, false},
		"beside one that may crash":    {files, replica, swarm.TaskStateRunning, -time.Hour, true},
		"beside one that stays unwell": {files, replica, swarm.TaskStateStarting, crashWait, false},
		"beside one that stops":        {files, stopping, swarm.TaskStateRunning, time.Hour, true},
		"beside another slot":          {files, second, swarm.TaskStateRunning, 0, false},
	} {
		id := tc.other.ID
		w := &Worker{
			runners:  map[string]*runner{id: {order: order{task: state.AssignedTask{Task: tc.other}}}},
			statuses: map[string]swarm.TaskStatus{id: {State: tc.state, Timestamp: time.Now().Add(-tc.since)}},
		}
		if why := w.whyApart(&tc.starts); why.Empty() == tc.waits {
			t.Errorf("%s: waits for %q", name, why)
		}
	}
}
