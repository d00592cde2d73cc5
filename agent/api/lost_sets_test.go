package api

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func nodesInEachState() (nodes []swarm.Node) {
	for _, is := range []swarm.NodeState{swarm.NodeStateReady, swarm.NodeStateDown, swarm.NodeStateUnknown} {
		n := swarm.Node{ID: string(is), Status: swarm.NodeStatus{State: is}}
		n.Description.Hostname = string(is)
		nodes = append(nodes, n)
	}
	return nodes
}

func backedUpSet(name, holder, service string) *state.VolumeSet {
	return &state.VolumeSet{
		Volumes: []string{name}, Holder: holder, Users: []state.VolumeUser{{Service: service, Slot: 1}},
		Policy: state.CopyPolicy{OffSite: state.SwarmStore}, Unnamed: name == "kept",
	}
}

func TestLostSets(t *testing.T) {
	moving := backedUpSet("moving", "down", "other")
	moving.Policy = state.CopyPolicy{}
	path := backedUpSet("path", "down", "db")
	path.InPlace, path.Paths = true, map[string]string{"path": "/srv/db"}

	sets := []*state.VolumeSet{
		backedUpSet("kept", "down", "app"), backedUpSet("fine", "ready", "app"), backedUpSet("a", "down", "db"),
		backedUpSet("b", "removed", "db"), backedUpSet("silent", "unknown", "other"), moving, path,
	}
	names := func(sets []*state.VolumeSet) string {
		var all []string
		for _, s := range sets {
			all = append(all, s.Name())
		}
		return strings.Join(all, " ")
	}

	lost, unsure := LostSets(sets, nodesInEachState())
	if names(lost) != "/srv/db a b kept" || names(unsure) != "silent" {
		t.Errorf("lost: %s; unsure: %s", names(lost), names(unsure))
	}
}

func TestNodeFor(t *testing.T) {
	restored, own := backedUpSet("restored", "ready", "db"), backedUpSet("own", "ready", "web")
	restored.InPlace, restored.Last = true, &state.HolderChange{From: "down"}
	own.InPlace = true
	sets := []*state.VolumeSet{backedUpSet("fine", "ready", "app"), restored, own}

	global := backedUpSet("spool", "removed", "agent")
	global.InPlace, global.HolderName, global.Users[0].Slot = true, "ready", 0

	for _, c := range []struct {
		name            string
		lost            *state.VolumeSet
		preferred, want string
	}{
		{"beside a named volume", backedUpSet("kept", "down", "app"), "", "ready"},
		{"beside a restored path", backedUpSet("a", "down", "db"), "", "ready"},
		{"not beside another node's own path", backedUpSet("a", "down", "web"), "", ""},
		{"on the user's node", backedUpSet("a", "down", "db"), "other", "other"},
		{"a node's own data on its namesake", global, "other", ""},
	} {
		if got := NodeFor(c.lost, c.preferred, sets, nodesInEachState()); got != c.want {
			t.Errorf("%s: NodeFor = %q, want %q", c.name, got, c.want)
		}
	}
}
