package task

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// TestHookIsAlone: a hook that must be alone and another writer of its volume never run together, whichever comes
// first, and never wait for each other.
func TestHookIsAlone(t *testing.T) {
	writer := func(id string, alone bool) state.AssignedTask {
		return state.AssignedTask{
			Task: state.Task{ID: id, ServiceName: id, Slot: 1, Hook: alone, Alone: alone},
			Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{
				Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}},
			}},
		}
	}
	hook, second, db := writer("hook1", true), writer("hook2", true), writer("db", false)
	for _, tc := range []struct {
		starts, other state.AssignedTask
		state         swarm.TaskState
		waits         bool
	}{
		{hook, db, swarm.TaskStateStarting, true},
		{hook, db, swarm.TaskStateReady, false},
		{hook, db, swarm.TaskStateShutdown, false},
		{db, hook, swarm.TaskStateReady, true},
		{db, hook, swarm.TaskStateRunning, true},
		{db, hook, swarm.TaskStateFailed, false},
		{hook, second, swarm.TaskStateReady, false},
		{hook, second, swarm.TaskStateRunning, true},
		{second, hook, swarm.TaskStateReady, true},
		{db, writer("app", false), swarm.TaskStateRunning, false},
	} {
		id := tc.other.Task.ID
		w := &Worker{
			runners:  map[string]*runner{id: {order: order{task: tc.other}}},
			statuses: map[string]swarm.TaskStatus{id: {State: tc.state}},
		}
		if waits := w.conflicting(tc.starts) == id; waits != tc.waits {
			t.Errorf("%s beside %s, which is %s: waits %t", tc.starts.Task.ID, id, tc.state, waits)
		}
	}
}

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
