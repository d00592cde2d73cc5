package task

import (
	"testing"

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
