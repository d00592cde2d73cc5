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
	level := fake.store.View().Level()

	for since, want := range map[int]bool{level: true, level + 1: false} {
		served := false
		handler := func(context.Context, http.ResponseWriter, *http.Request, map[string]string) error {
			served = true
			return nil
		}

		rt := newRoute(api.Route{ServedBy: api.ByLeader, Needs: &feature.Feature{Since: since}}, handler)
		err := s.ifSupported(&rt)(t.Context(), nil, nil, nil)
		if served != want || (err == nil) != want {
			t.Errorf("a route of level %d at level %d: served %t, %v; want %t", since, level, served, err, want)
		}
	}
}
