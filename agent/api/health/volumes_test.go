package health

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func TestVolumeProblems(t *testing.T) {
	services := []swarm.Service{{Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "db"}}}}
	both := []string{"n1", "n2"}
	db := state.ServiceVolume{Name: "pg", Service: "db", Nodes: both, Single: true, Waits: true, Used: "n1"}
	const two = "uses volume pg on n1, but a duplicate volume with its own files exists on n2"
	const remove = ": those files may exist nowhere else, so save them with `meshswarm volume export --node NODE " +
		"-o FILE pg` before you remove a duplicate"
	for _, tt := range []struct {
		name string
		uses []state.ServiceVolume
		want string
	}{
		{"one copy", []state.ServiceVolume{{Name: "pg", Service: "db", Nodes: both[:1], Single: true}}, ""},
		{"replicas", []state.ServiceVolume{{Name: "pg", Service: "db", Nodes: both, Waits: true}}, ""},
		{"a copy that nothing uses", []state.ServiceVolume{db}, "warning " + two + remove},
		{"a reader of the other copy", []state.ServiceVolume{db,
			{Name: "pg", Service: "bk", Nodes: both, Single: true, Used: "n2", ReadOnly: true}},
			"warning " + two + remove},
		{"a writer for each copy", []state.ServiceVolume{db,
			{Name: "pg", Service: "db2", Nodes: both, Single: true, Used: "n2"}}, "info " + two},
		{"a reader of two writers' copies", []state.ServiceVolume{
			{Name: "pg", Service: "db", Nodes: both, Single: true, ReadOnly: true},
			{Name: "pg", Service: "kv1", Nodes: both, Single: true, Used: "n1"},
			{Name: "pg", Service: "kv2", Nodes: both, Single: true, Used: "n2"}},
			"warning has duplicate volumes named pg on n1, n2, each with its own files: a service writes to each of " +
				"them, so choose one with the constraint node.hostname==NODE"},
		{"never used", []state.ServiceVolume{{Name: "pg", Service: "db", Nodes: both, Single: true}},
			"warning has duplicate volumes named pg on n1, n2, each with its own files" + remove},
	} {
		got := ""
		for _, p := range volumeProblems(nil, services, api.Stats{Volumes: tt.uses}) {
			got += p.Severity + " " + p.Text
		}
		if got != tt.want {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestDataOn(t *testing.T) {
	both := []string{"n1", "n2"}
	got := DataOn("n1", []state.ServiceVolume{
		{Name: "cache", Service: "web", Nodes: both},
		{Name: "kv", Service: "kv", Nodes: both, Waits: true},
		{Name: "old", Service: "moved", Nodes: both, Single: true, Waits: true, Used: "n2"},
		{Name: "pg", Service: "bk", Nodes: both[:1], Single: true, Waits: true, ReadOnly: true},
		{Name: "pg", Service: "db", Nodes: both[:1], Single: true, Waits: true},
	})
	want := []string{
		"volume kv holds data of kv that exists only on this node: tasks on other nodes will start without it",
		"volume pg holds data of bk, db that exists only on this node: tasks will wait for the node; `meshswarm " +
			"volume move pg --to NODE` moves it while this node is up",
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
}

func TestDataOnWithCopies(t *testing.T) {
	active, copies := state.CopyPolicy{Every: time.Minute}, []state.VolumeCopy{{Node: "n2", Snapshot: "s"}}
	uses := []state.ServiceVolume{{Name: "pg", Service: "db", Nodes: []string{"n1"}, Single: true, Waits: true}}
	for want, s := range map[string]state.VolumeSet{
		"a drain moves it; without this node, `meshswarm volume restore pg`": {Policy: active, Copies: copies},
		"NODE` moves it; without this node, `meshswarm volume restore pg`":   {Copies: copies},
		"has no copy yet": {Policy: active},
		"holds data of db that exists only on this node": {},
	} {
		s.Volumes, s.Holder, s.Keepers = []string{"pg"}, "n1", []string{"n2"}
		if got := DataOn("n1", uses, &s); len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestVanishedVolumeIsAnError(t *testing.T) {
	why := reason.Public("waits for its volume data").As(reason.VolumeVanished)
	task := swarm.Task{ServiceID: "db", Slot: 1, NodeID: "n1", DesiredState: swarm.TaskStateRunning,
		Status: swarm.TaskStatus{State: swarm.TaskStatePreparing, Err: why.String()},
		Labels: reason.Labeled(nil, why)}
	service := swarm.Service{ID: "db", ServiceStatus: &swarm.ServiceStatus{DesiredTasks: 1}}

	got := serviceProblems(&Swarm{}, &service, []*swarm.Task{&task}, time.Time{})
	const want = "runs 0 of 1 tasks: one waits for its volume data"
	if len(got) != 1 || got[0].Severity != Error || got[0].Text != want {
		t.Errorf("got %+v, want the error %q", got, want)
	}
}
