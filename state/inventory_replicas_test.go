package state

import (
	"fmt"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
)

func serviceWithVolume(source string) *Service {
	s := &Service{ID: "db-id"}
	s.Spec.Name = "db"
	s.Spec.Labels = map[string]string{LabelKeepUnnamed: "true"}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: source, Target: "/data"}},
	}
	return s
}

func nodeWithClaim(id, volume string, slot int) *Node {
	return &Node{ID: id, Volumes: []Volume{{Name: volume}}, Claims: []Claim{{Service: "db", Slot: slot, Name: volume}}}
}

func startedTask(node string, slot int) *Task {
	return &Task{
		ID: fmt.Sprint("task-", slot), ServiceID: "db-id", ServiceName: "db", Slot: slot, NodeID: node,
		DesiredState: swarm.TaskStateRunning, RunningAt: time.Unix(1, 0),
	}
}

func TestReplicas(t *testing.T) {
	const kept = "db.1.unnamed-aaaaaaaa"
	db, perSlot := serviceWithVolume("data"), serviceWithVolume("data-{{.Task.Slot}}")
	global := serviceWithVolume("data")
	global.Spec.Mode.Global = &swarm.GlobalService{}

	drained := nodeWithClaim("b", "data", 0)
	drained.Spec.Availability = swarm.NodeAvailabilityDrain
	reporter := &Node{ID: "a", Volumes: []Volume{{Name: "data", Service: "db", Slot: 1}}}
	withKept := &Node{
		ID: "a", Volumes: []Volume{{Name: kept}},
		Paths:  []DataPath{{Kind: PathKept, Path: "/db", Volume: kept, Service: "db", Slot: 1}},
		Claims: []Claim{{Service: "db", Slot: 1, Kind: PathKept, Name: "/db"}},
	}
	inPlace := &VolumeSet{
		ID: "set", InPlace: true, Holder: "a", Volumes: []string{"data"}, Users: []VolumeUser{{Service: "db", Slot: 1}},
	}

	for _, c := range []struct {
		name    string
		service *Service
		others  []Object
		want    []string
	}{
		{"a report is no claim", db, []Object{reporter}, []string{"1 on no node [data]"}},
		{"a claim without a task", db, []Object{nodeWithClaim("a", "data", 1)}, []string{"1 on a [data]"}},
		{"a claim on what is no longer mounted", db, []Object{nodeWithClaim("a", "old", 1)},
			[]string{"1 on no node [data]"}},
		{"a shared claim without a task", db, []Object{nodeWithClaim("a", "data", 0)}, []string{"1 on a [data]"}},
		{"a shared claim with a task", db, []Object{nodeWithClaim("a", "data", 0), startedTask("a", 2)},
			[]string{"2 on a [data]", "1 on no node [data]"}},
		{"tasks come first", perSlot, []Object{nodeWithClaim("a", "data-1", 1), &Node{ID: "b"}, startedTask("b", 2)},
			[]string{"2 on b [data-2]", "1 on a [data-1]"}},
		{"a global service leaves a drained node", global, []Object{nodeWithClaim("a", "data", 0), drained},
			[]string{"0 on a [data]"}},
		{"a needed kept volume", db, []Object{withKept}, []string{"1 on a [data " + kept + "]"}},
		{"a set in place stands for claims", db, []Object{&Node{ID: "a"}, inPlace}, []string{"1 on a [data]"}},
		{"a slot that has left a set", db, []Object{&Node{ID: "a"}, &Node{ID: "b"}, inPlace, startedTask("b", 1)},
			[]string{"1 on b [data]"}},
	} {
		v := viewWith(t, append(c.others, c.service.Clone())...)

		var got []string
		for _, r := range NewUsage(v).Replicas(v.Service("db-id")) {
			node := "no node"
			if r.Node != nil {
				node = r.Node.ID
			}
			got = append(got, fmt.Sprintf("%d on %s %s", r.Slot, node, r.Volumes))
		}

		if d := cmp.Diff(c.want, got); d != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, d)
		}
	}
}

// Of two duplicates, only the claimed one is the service's, and only its loss makes tasks wait.
func TestVolumesFollowClaims(t *testing.T) {
	duplicate := &Node{ID: "a", Volumes: []Volume{{Name: "data", Service: "db", Slot: 1}}}
	v := viewWith(t, serviceWithVolume("data"), duplicate, nodeWithClaim("b", "data", 1))
	u := NewUsage(v)

	want := []ServiceVolume{
		{Name: "data", Service: "db", Nodes: []string{"a", "b"}, Single: true, Used: "b", Waits: true, slot: 1},
	}
	if d := cmp.Diff(want, u.Volumes(), cmp.AllowUnexported(ServiceVolume{})); d != "" {
		t.Errorf("Volumes (-want +got):\n%s", d)
	}

	for id, want := range map[string]int{"a": 0, "b": 1} {
		if lost := u.LostWith(v.Node(id), time.Now()); len(lost) != want {
			t.Errorf("LostWith(%s) = %+v, want %d volumes", id, lost, want)
		}
	}
}

func TestMovedKeptVolumeIsListedOnce(t *testing.T) {
	kept := DataPath{Kind: PathKept, Path: "/db", Volume: "db.1.unnamed-aaaaaaaa", Service: "db", Slot: 1}
	from, to := &Node{ID: "a", Paths: []DataPath{kept}}, &Node{ID: "b", Paths: []DataPath{kept}}
	set := &VolumeSet{ID: "set", Holder: "b", Volumes: []string{kept.Volume}}
	set.Former = []FormerHolder{{Node: "a", Volumes: set.Volumes}}

	got := NewUsage(viewWith(t, serviceWithVolume("data"), from, to, set)).Paths()
	if d := cmp.Diff([]NodePath{{kept, "b"}}, got); d != "" {
		t.Errorf("Paths (-want +got):\n%s", d)
	}
}
