package volume

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

func TestLostSets(t *testing.T) {
	var nodes []swarm.Node
	for _, is := range []swarm.NodeState{swarm.NodeStateReady, swarm.NodeStateDown, swarm.NodeStateUnknown} {
		nodes = append(nodes, swarm.Node{ID: string(is), Status: swarm.NodeStatus{State: is}})
	}
	set := func(name, holder, service string) *state.VolumeSet {
		return &state.VolumeSet{
			Volumes: []string{name}, Holder: holder, Users: []state.VolumeUser{{Service: service, Slot: 1}},
			Policy: state.CopyPolicy{OffSite: state.SwarmStore}, Unnamed: name == "kept",
		}
	}
	moving := set("moving", "down", "other")
	moving.Policy = state.CopyPolicy{}
	sets := []*state.VolumeSet{set("kept", "down", "app"), set("fine", "ready", "app"), set("a", "down", "db"),
		set("b", "removed", "db"), set("silent", "unknown", "other"), moving}
	names := func(sets []*state.VolumeSet) string {
		var all []string
		for _, s := range sets {
			all = append(all, s.Name())
		}
		return strings.Join(all, " ")
	}
	if lost, unsure := lostSets(sets, nodes); names(lost) != "a b kept" || names(unsure) != "silent" {
		t.Errorf("lost: %s; unsure: %s", names(lost), names(unsure))
	}
	kept := siblingsNode(sets[0], sets, nodes)
	a := siblingsNode(sets[2], sets, nodes)
	if kept != "ready" || a != "" {
		t.Errorf("the sets go to %q and %q", kept, a)
	}
}

func TestProgressExplainsTheWait(t *testing.T) {
	ends := time.Date(2027, 1, 4, 12, 5, 0, 0, time.Local)
	c := &state.HolderChange{Kind: state.ChangeFailover, Phase: state.PhaseRestoring, LeaseEnds: ends}
	if got := progress(c, "data", "b"); !strings.Contains(got, "waits until "+ends.Format(zonedTime)) {
		t.Errorf("the progress is %q", got)
	}
}
