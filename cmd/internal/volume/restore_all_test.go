package volume

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestWithoutSnapshots(t *testing.T) {
	nodes := []swarm.Node{{ID: "up", Status: swarm.NodeStatus{State: swarm.NodeStateReady}}}
	backedUp := state.CopyPolicy{OffSite: state.SwarmStore}
	directory := func(service, at string) state.NodePath {
		return state.NodePath{Kind: state.PathDirectory, Path: at, Service: service}
	}

	stats := api.Stats{
		VolumeSets: []*state.VolumeSet{
			{Volumes: []string{"saved"}, Policy: backedUp},
			{Volumes: []string{"app"}, Paths: map[string]string{"app": "/srv/app"}, Policy: backedUp},
		},
		Volumes: []state.ServiceVolume{
			{Name: "saved", Service: "a", Nodes: []string{"down"}, Waits: true},
			{Name: "lost", Service: "b", Nodes: []string{"down"}, Waits: true},
			{Name: "cache", Service: "c", Nodes: []string{"down"}},
			{Name: "fine", Service: "d", Nodes: []string{"up"}, Waits: true},
		},
		Paths:       []state.NodePath{directory("e", "/srv/app/data"), directory("f", "/srv/other")},
		LostVolumes: []state.LostVolume{{Name: "removed", Service: "g"}},
	}

	want := map[string]string{"b": "lost", "f": "/srv/other", "g": "removed"}
	if got := withoutSnapshots(stats, nodes); !maps.Equal(got, want) {
		t.Errorf("the services lack %v, want %v", got, want)
	}
}

func TestProgressExplainsTheWait(t *testing.T) {
	ends := time.Date(2027, 1, 4, 12, 5, 0, 0, time.Local)
	c := &state.HolderChange{Kind: state.ChangeFailover, Phase: state.PhaseRestoring, LeaseEnds: ends}
	if got := progress(c, "data", "b"); !strings.Contains(got, "waits until "+ends.Format(zonedTime)) {
		t.Errorf("the progress is %q", got)
	}
}
