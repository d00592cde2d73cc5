package apiserver

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

// raftOf is a raft group with these members.
type raftOf []state.Member

func (r raftOf) Members() []state.Member    { return r }
func (raftOf) Timing() (time.Duration, int) { return 0, 0 }

// An old manager that has just started refuses the probe, so only its raft stream shows that it runs.
func TestOldManagersAreNamed(t *testing.T) {
	const oldAddr = "192.0.2.2:2377"
	group := raftOf{{ID: "old", Addr: oldAddr, Voter: true}, {ID: "down", Addr: "192.0.2.3:2377", Voter: true}}
	node := &fakeNode{status: control.Status{State: swarm.LocalNodeStateActive, NodeID: "self", Raft: group}}
	member := Member{
		Forward:      &toServer{url: "http://127.0.0.1:1"},
		IsOldManager: func(addr string) bool { return addr == oldAddr },
	}
	_, c := start(t, Config{Node: node, Member: memberWith(member)})

	got, err := api.New(c).Managers(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]api.ManagerProbe{{ID: "old", OldAt: oldAddr}, {ID: "down"}}, got); diff != "" {
		t.Errorf("the managers (-want +got):\n%s", diff)
	}
}
