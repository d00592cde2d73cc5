package assign

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange/portrangetest"
)

func TestRangesAreSentShort(t *testing.T) {
	ports := portrangetest.Ports("udp", "ingress", 1000, 2999)
	store := state.New()
	create := func(objects ...state.Object) {
		b := state.Batch{Time: time.Now()}
		for _, o := range objects {
			b.Ops = append(b.Ops, state.Op{Action: state.Create, Object: o})
		}
		if err := store.Apply(store.Index()+1, b); err != nil {
			t.Fatal(err)
		}
	}
	task := func(slot int) *state.Task {
		return &state.Task{
			ID: fmt.Sprint("t", slot), ServiceID: "s", SpecVersion: 1, Slot: slot, NodeID: "n",
			DesiredState: swarm.TaskStateRunning, Status: swarm.TaskStatus{State: swarm.TaskStateAssigned},
		}
	}
	create(&state.Cluster{Level: state.Level}, &state.Node{ID: "n"}, task(1), task(2),
		&state.Service{ID: "s", Endpoint: swarm.Endpoint{Ports: ports}},
		&state.Revision{ServiceID: "s", SpecVersion: 1, Endpoint: &swarm.EndpointSpec{Ports: ports}})
	a := NewAssigner()
	view, watch := store.ViewAndWatch()
	defer watch.Close()
	a.Start(view)
	n := &listener{Subscription: a.Subscribe("n"), set: NewSet()}
	u := n.receive(t, true)

	var listed []int
	for _, row := range u.Set.Tasks {
		listed = append(listed, bytes.Count(row, []byte("TargetPort")))
	}
	for _, message := range u.Shares {
		s, _ := decodeShare(message) // the listener has done so before
		for _, service := range s.Services {
			listed = append(listed, len(service.Ports))
		}
	}
	if want := []int{2, 2, 2}; !slices.Equal(listed, want) {
		t.Errorf("the lists have %v entries, want %v", listed, want)
	}

	create(task(3))
	commits, err := watch.Next(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	a.Apply(commits)
	n.receive(t, false)
	if !slices.Equal(n.have.Services["s"].Ports, ports) || len(n.have.Tasks) != 3 {
		t.Fatalf("the node has %d ports and %d tasks", len(n.have.Services["s"].Ports), len(n.have.Tasks))
	}
	for id, task := range n.have.Tasks {
		got := task.EndpointSpec.Ports
		isShared := &got[0] == &n.have.Tasks["t1"].EndpointSpec.Ports[0]
		if !slices.Equal(got, ports) || !isShared {
			t.Errorf("%s has %d ports, shared: %t", id, len(got), isShared)
		}
	}
}
