package assign

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/internal/portrange/portrangetest"
	"github.com/meshswarm/meshswarm/raft/state"
)

func TestRangesAreSentShort(t *testing.T) {
	ports := portrangetest.Ports("udp", "ingress", 1000, 2999)
	for _, level := range []int{feature.PortRanges.Level() - 1, feature.PortRanges.Level()} {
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
		create(&state.Cluster{Level: level}, &state.Node{ID: "n"}, task(1), task(2),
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
		want := len(ports)
		if feature.PortRanges.At(level) {
			want = 2
		}
		if !slices.Equal(listed, []int{want, want, want}) {
			t.Errorf("level %d: the lists have %v entries, want %d", level, listed, want)
		}

		create(task(3))
		commits, err := watch.Next(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		a.Apply(commits)
		n.receive(t, false)
		if !slices.Equal(n.have.Services["s"].Ports, ports) || len(n.have.Tasks) != 3 {
			t.Fatalf("level %d: the node has %d ports and %d tasks", level, len(n.have.Services["s"].Ports),
				len(n.have.Tasks))
		}
		for id, task := range n.have.Tasks {
			got := task.EndpointSpec.Ports
			isShared := &got[0] == &n.have.Tasks["t1"].EndpointSpec.Ports[0]
			if !slices.Equal(got, ports) || (feature.PortRanges.At(level) && !isShared) {
				t.Errorf("level %d: %s has %d ports, shared: %t", level, id, len(got), isShared)
			}
		}
	}
}
