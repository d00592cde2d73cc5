package apiserver

import (
	"context"
	"net/http"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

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

func TestRouteIsRefusedWithoutItsFeature(t *testing.T) {
	fake := newFakeCluster(t)
	s, _ := start(t, Config{Node: managerNode(fake)})
	for _, level := range []int{state.Oldest, state.Level} {
		cluster := fake.store.View().Cluster().Clone()
		cluster.Level = level
		fake.change(t, cluster)

		for _, needed := range feature.All() {
			served := false
			handler := func(context.Context, http.ResponseWriter, *http.Request, map[string]string) error {
				served = true
				return nil
			}
			rt := newRoute(api.Route{ServedBy: api.ByLeader, Needs: needed}, handler)
			err := s.ifSupported(&rt)(t.Context(), nil, nil, nil)
			if want := needed.At(level); served != want || (err == nil) != want {
				t.Errorf("a route that needs %s at level %d: served %t, %v; want %t", needed, level, served, err, want)
			}
		}
	}
}
