package health

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// TestPublic: each problem is still there and names its cause, even one that depends on hidden fields.
func TestPublic(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	failed := func(err reason.Message) func(*Swarm) {
		return func(s *Swarm) {
			s.Services[0].ServiceStatus = &swarm.ServiceStatus{DesiredTasks: 1}
			s.Tasks = []swarm.Task{{ServiceID: "s", Slot: 1, DesiredState: swarm.TaskStateShutdown,
				Status: swarm.TaskStatus{Timestamp: now, State: swarm.TaskStateFailed, Err: err.String()}}}
			s.Tasks[0].Labels = reason.Labeled(nil, err)
		}
	}
	for want, change := range map[string]func(*Swarm){
		"runs 0 of 1 tasks: post_start failed: exit code 3 " + reason.Hidden: failed(
			reason.Sprintf("post_start failed: %s", reason.Private("hunter2: exit code 3: hunter2"))),
		"runs 0 of 1 tasks: non-zero exit (2)": failed(reason.Public("task: non-zero exit (2)").As(reason.Exited)),
		"has a failing disk (input/output error " + reason.Hidden + "): repair or replace it": func(s *Swarm) {
			s.Stats.FailingDisks = map[string]string{"n": "write /hunter2: input/output error"}
		},
		"has 0B of 1KiB left on the disk with the node's data": func(s *Swarm) {
			s.Stats.Nodes = []api.NodeStats{{ID: "n", Disks: []api.Disk{{Path: "/hunter2", Size: 1024}}}}
		},
		"has set aside a damaged record " + reason.Hidden: func(s *Swarm) {
			s.Nodes[0].Description.Engine.Labels = map[string]string{
				jsonfile.DamagedLabel + "a" + jsonfile.Damaged: `has set aside a damaged record as "/hunter2"`,
			}
		},
		"loses the files in /var/lib/db whenever a task is replaced": func(s *Swarm) {
			s.Services[0].Spec.Labels = map[string]string{state.LabelStack: "shop"}
			path := state.DataPath{Kind: state.PathDropped, Path: "/var/lib/db", Service: "web"}
			s.Stats.Paths = []state.NodePath{{DataPath: path, NodeID: "n"}}
		},
	} {
		s := Swarm{
			Nodes:    []swarm.Node{{ID: "n", Status: swarm.NodeStatus{State: swarm.NodeStateReady}}},
			Services: []swarm.Service{{ID: "s", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}}}},
		}
		change(&s)
		whole := s.Problems(now)
		listed, problems := Public(s, now)
		if len(problems) != 1 || !strings.HasPrefix(problems[0].Text, want) || problems[0].Key() != whole[0].Key() {
			t.Errorf("got %+v, want %q", problems, want)
		}
		if text, _ := json.Marshal([]any{listed, problems}); strings.Contains(string(text), "hunter2") {
			t.Errorf("%s: %s", want, text)
		}
	}
}
