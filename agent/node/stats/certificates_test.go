package stats

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

// TestCoveredHosts: hosts that use a wildcard's certificate have its metrics, and its problem is reported once.
func TestCoveredHosts(t *testing.T) {
	const wildcard = "*.example.org"
	s := newTestSwarm(t)
	change(s, s.store.View().Cluster(), func(c *state.Cluster) { c.Level = state.Level })
	change(s, s.store.View().Service("web"), func(web *state.Service) {
		web.Spec.Labels[state.LabelWeb] = "a.example.org:80 b.example.org:80 plain.example.org:80,http"
	})
	s.apply(state.Create, &state.Certificate{Host: wildcard, Failure: &state.Failure{Text: "refused"}})
	s.work(0)
	s.step()
	for host, want := range map[string]bool{wildcard: true, "a.example.org": true, "plain.example.org": false} {
		if strings.Contains(s.metrics(), `meshswarm_certificate_failing{host="`+host+`"} 1`) != want {
			t.Errorf("want the metric of %s: %v", host, want)
		}
	}
	if got := s.troubledSites(); len(got) != 1 || got[0].Host != wildcard {
		t.Errorf("got %+v", got)
	}
}
