package apiserver

import (
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

// A misspelt route in the table would never be refused.
func TestRoutesOfFeaturesExist(t *testing.T) {
	s, err := New(Config{Socket: "none", Node: &fakeNode{}, Engine: deadEngine(t)})
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range feature.All() {
		for _, listed := range slices.Concat(f.Routes, f.NodeRoutes) {
			if !slices.ContainsFunc(s.routes, func(r route) bool { return r.method+" "+r.path == listed }) {
				t.Errorf("%s: the router has no %s", f, listed)
			}
		}
	}
}

// The nodes here have not reported their programs, like one that has just joined. That must not lower the answer.
func TestClientsGetTheLeadersLevel(t *testing.T) {
	leader, _, follower, _ := pair(t)
	for stored := 1; stored <= state.Level; stored++ {
		cluster := leader.store.View().Cluster().Clone()
		cluster.Level = stored
		leader.change(t, cluster)

		want := max(stored, state.Oldest)
		if got, err := api.New(follower).Level(t.Context()); got != want || err != nil {
			t.Errorf("got level %d, %v; want %d", got, err, want)
		}
	}
}
