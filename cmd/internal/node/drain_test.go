package node

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestLeftOnDrainedNode(t *testing.T) {
	const move = "volume v to move"
	copied, former := state.CopyPolicy{Every: time.Minute}, []state.FormerHolder{{Node: "n"}}
	for name, c := range map[string]struct {
		task        swarm.TaskState
		set         state.VolumeSet
		down, stuck bool
		want        string
	}{
		"a task stops":         {task: swarm.TaskStateRunning, want: "1 task to end"},
		"it has ended":         {task: swarm.TaskStateShutdown},
		"it has never started": {task: swarm.TaskStatePending},
		"its node is down":     {task: swarm.TaskStateRunning, down: true},
		"a move":               {set: state.VolumeSet{Holder: "n", Change: &state.HolderChange{}}, want: move},
		"its arrival":          {set: state.VolumeSet{Former: former, Arriving: true}, want: move},
		"it has arrived":       {set: state.VolumeSet{Former: former, Policy: copied}},
		"no move begins":       {set: state.VolumeSet{Holder: "n", Policy: copied}, stuck: true, want: move},
		"it has no copies":     {set: state.VolumeSet{Holder: "n"}},
	} {
		n := swarm.Node{ID: "n"}
		if c.down {
			n.Status.State = swarm.NodeStateDown
		}
		var tasks []swarm.Task
		if c.task != "" {
			tasks = []swarm.Task{{ServiceID: "s", Status: swarm.TaskStatus{State: c.task}}}
		}
		c.set.Volumes = []string{"v"}
		left := leftOn(n, tasks, []*state.VolumeSet{&c.set})
		if left.String() != c.want || (left.stuck != nil) != c.stuck {
			t.Errorf("%s: waits for %q, stuck: %v; want %q, %t", name, left, left.stuck, c.want, c.stuck)
		}
	}
}
