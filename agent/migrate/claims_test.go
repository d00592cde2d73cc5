package migrate

import (
	"fmt"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/state"
)

// database returns a service with a volume "data".
func database(replicas uint64, constraints ...string) *state.Service {
	s := &state.Service{ID: "db", SpecVersion: 1}
	s.Spec.Name = "db"
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &replicas}
	s.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: constraints}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}},
	}
	return s
}

// nodeWithData returns a node whose volume "data" was created for a slot of the database.
func nodeWithData(id string, slot int) *state.Node {
	return &state.Node{ID: id, Volumes: []state.Volume{{Name: "data", Service: "db", Slot: slot}}}
}

func endedTask(id string, slot int, nodeID string) *state.Task {
	return &state.Task{
		ID: id, ServiceID: "db", ServiceName: "db", SpecVersion: 1, Slot: slot, NodeID: nodeID, RunningAt: began,
		DesiredState: swarm.TaskStateShutdown, Status: swarm.TaskStatus{State: swarm.TaskStateShutdown},
	}
}

func TestMissingClaims(t *testing.T) {
	global := database(0)
	global.Spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}

	withPath := database(1)
	withPath.Spec.TaskTemplate.ContainerSpec.Mounts[0] = mount.Mount{Type: mount.TypeBind, Source: "/srv", Target: "/d"}

	assigned := endedTask("t1", 1, "a")
	assigned.DesiredState, assigned.Status.State = swarm.TaskStateRunning, swarm.TaskStateAssigned

	used, claimed := nodeWithData("b", 1), nodeWithData("b", 1)
	used.UsedDuplicates = []state.UsedDuplicate{{Volume: "data", Service: "db"}}
	claimed.Claims = []state.Claim{{Service: "db", Slot: 1, Name: "data"}}

	a, b := nodeWithData("a", 1), nodeWithData("b", 1)
	lost := []state.LostVolume{{Name: "data", Service: "db", Slot: 1}}

	for _, c := range []struct {
		name    string
		objects []state.Object
		level   int
		lost    []state.LostVolume
		want    []string
	}{
		{
			name: "the last task", objects: []state.Object{database(1), a, b, endedTask("t1", 1, "b")},
			want: []string{"b db.1 data"},
		},
		{
			name: "a task that is starting", objects: []state.Object{database(1), &state.Node{ID: "a"}, assigned},
			want: []string{"a db.1 data"},
		},
		{
			name: "a path that no node reports", objects: []state.Object{withPath, a, endedTask("t1", 1, "a")},
			want: []string{"a db.1 /srv"},
		},
		{
			name:    "a global service",
			objects: []state.Object{global, a, b, endedTask("t1", 0, "a"), endedTask("t2", 0, "b")},
			want:    []string{"a db.0 data", "b db.0 data"},
		},
		{name: "the duplicate in use", objects: []state.Object{database(0), a, used}, want: []string{"b db.1 data"}},
		{name: "that of a removed service", objects: []state.Object{a, used}, want: []string{"b db.1 data"}},
		{name: "an existing claim", objects: []state.Object{database(0), a, claimed}, want: []string{"b db.1 data"}},
		{name: "the only volume", objects: []state.Object{database(0), a}, want: []string{"a db.1 data"}},
		{
			name: "a volume for each slot", objects: []state.Object{database(2), a, nodeWithData("b", 2)},
			want: []string{"a db.1 data", "b db.2 data"},
		},
		{name: "duplicates in doubt", objects: []state.Object{database(0), a, b}},
		{name: "a node that the service may not use", objects: []state.Object{database(0, "node.id==b"), a}},
		{name: "an older duplicate of a lost volume", objects: []state.Object{database(0), a}, lost: lost},
		{name: "the last task on a removed node", objects: []state.Object{database(1), a, endedTask("t1", 1, "gone")}},
		{name: "a swarm whose claims last", objects: []state.Object{database(0), a}, level: state.Level},
	} {
		t.Run(c.name, func(t *testing.T) {
			cluster := &state.Cluster{ID: "swarm", Level: max(c.level, state.Oldest), LostVolumes: c.lost}
			objects := []state.Object{cluster}
			for _, o := range c.objects {
				objects = append(objects, o.CloneObject())
			}
			store, propose := oldStore(t, objects...)
			tasks := store.View().Tasks()

			mustMigrate(t, store, propose)

			var got []string
			for _, n := range store.View().Nodes() {
				if len(n.UsedDuplicates) > 0 {
					t.Errorf("node %s still has %v", n.ID, n.UsedDuplicates)
				}
				for _, claim := range n.Claims {
					got = append(got, fmt.Sprintf("%s %s.%d %s", n.ID, claim.Service, claim.Slot, claim.Name))
				}
			}
			if d := cmp.Diff(c.want, got); d != "" {
				t.Errorf("claims (-want +got):\n%s", d)
			}
			if !slices.Equal(tasks, store.View().Tasks()) {
				t.Error("the migration has changed a task")
			}
		})
	}
}
