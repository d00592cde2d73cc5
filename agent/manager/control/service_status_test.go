package control

import (
	"fmt"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestFinished(t *testing.T) {
	n := func(n uint64) *uint64 { return &n }
	replicated := swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: n(2)}}
	job := swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{MaxConcurrent: n(1), TotalCompletions: n(2)}}
	const done, failed, running, shutdown = swarm.TaskStateComplete, swarm.TaskStateFailed, swarm.TaskStateRunning,
		swarm.TaskStateShutdown
	type tasks [][2]swarm.TaskState // observed, desired
	for _, tt := range []struct {
		name  string
		mode  swarm.ServiceMode
		tasks tasks
		want  bool
	}{
		{"given up", replicated, tasks{{done, shutdown}, {failed, shutdown}}, true},
		{"one runs", replicated, tasks{{done, shutdown}, {running, running}}, false},
		{"one has just ended", replicated, tasks{{done, shutdown}, {failed, running}}, false},
		{"one is still to come", replicated, tasks{{done, shutdown}}, false},
		{"job", job, tasks{{done, done}, {done, done}}, true},
		{"job in the middle", job, tasks{{done, done}}, false},
		{"job that is tried again", job, tasks{{done, done}, {failed, done}}, false},
		{"job without attempts left", job, tasks{{done, done}, {failed, shutdown}}, true},
		{"global job", swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}, tasks{{done, done}}, true},
		{"scaled to nothing", swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: n(0)}}, nil, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := &state.Service{ID: "s", SpecVersion: 1}
			s.Spec.Mode = tt.mode
			if tt.mode.Replicated == nil {
				s.JobStatus = &swarm.JobStatus{}
			}
			objects := []state.Object{s}
			for i, st := range tt.tasks {
				objects = append(objects, &state.Task{
					ID: fmt.Sprint("t", i), ServiceID: "s", Slot: i + 1, NodeID: "n", SpecVersion: 1,
					Status: swarm.TaskStatus{State: st[0]}, DesiredState: st[1],
				})
			}
			v := viewOf(t, objects...)
			if got := finished(v, v.Service("s")); got != tt.want {
				t.Errorf("%v", got)
			}
		})
	}
}

// viewOf returns a swarm that has these objects.
func viewOf(t *testing.T, objects ...state.Object) state.View {
	t.Helper()
	var b state.Batch
	for _, o := range objects {
		b.Ops = append(b.Ops, state.Op{Action: state.Create, Object: o})
	}
	store := state.New()
	if err := store.Apply(1, b); err != nil {
		t.Fatal(err)
	}
	return store.View()
}

// No client may take a task on a node that is down for one that runs.
func TestUnreachableTasks(t *testing.T) {
	for name, c := range map[string]struct {
		mode swarm.ServiceMode
		task state.Task
		want string // replicas, and the task
	}{
		"kept": {swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(1))}},
			state.Task{Slot: 1, DesiredState: swarm.TaskStateRunning, Unreachable: true}, "0/1 assigned unreachable"},
		"global": {swarm.ServiceMode{Global: &swarm.GlobalService{}},
			state.Task{DesiredState: swarm.TaskStateRunning, Unreachable: true}, "0/0 assigned unreachable"},
		"a job that waits": {swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}},
			state.Task{DesiredState: swarm.TaskStateComplete}, "0/1 assigned unreachable"},
		"replaced": {swarm.ServiceMode{Global: &swarm.GlobalService{}},
			state.Task{DesiredState: swarm.TaskStateShutdown}, "0/0 running started"},
	} {
		s, n, task := &state.Service{ID: "s"}, &state.Node{ID: "n"}, &c.task
		s.Spec.Mode, n.Status.State = c.mode, swarm.NodeStateDown
		task.ID, task.ServiceID, task.NodeID = "t", "s", "n"
		task.Status = swarm.TaskStatus{State: swarm.TaskStateRunning, Message: "started"}
		v := viewOf(t, s, n, task)
		count, st := serviceStatus(v, s), newTaskView(v).task(v.Task("t")).Status
		got := fmt.Sprintf("%d/%d %s %s", count.RunningTasks, count.DesiredTasks, st.State, st.Message)
		if got != c.want || (st.Err != "") != (st.Message == state.UnreachableMessage) {
			t.Errorf("%s: %s (%s), want %s", name, got, st.Err, c.want)
		}
	}
}
