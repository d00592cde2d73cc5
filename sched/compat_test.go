package sched

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// A program for version 0.1 can still follow a node's assignments.
func TestOldNames(t *testing.T) {
	store := state.New()
	addNode := state.Op{Action: state.Create, Object: &state.Node{ID: "n1"}}
	if err := store.Apply(1, state.Batch{Ops: []state.Op{addNode}}); err != nil {
		t.Fatal(err)
	}
	a := NewAssigner()
	a.Start(store.View())
	subscription := a.Subscribe("n1")
	defer subscription.Close()
	update, ok := subscription.Next(true)
	if !ok || !update.Full {
		t.Fatalf("the first update is %+v", update)
	}
	picture := NewPicture()
	for _, share := range update.Shares {
		if err := picture.Share(share); err != nil || !IsShare(share) {
			t.Fatalf("share %q: %v", share, err)
		}
	}
	delta := state.Delta{Full: true, Shares: len(update.Shares)}
	network := &state.Network{ID: "net", IPAM: &swarm.IPAMOptions{}}
	delta.Set.Networks = map[string]state.AssignedNetwork{"net": AssignedNetwork(network)}
	got, err := picture.Apply(delta)
	if err != nil || got.Networks["net"].ID != "net" || len(Patch(state.Assignments{}, delta).Networks) != 1 {
		t.Errorf("%+v, %v", got, err)
	}
}
