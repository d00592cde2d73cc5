package stats

import (
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestSiteStats(t *testing.T) {
	s := newTestSwarm(t)
	change(s, s.store.View().Service("web"), func(web *state.Service) { web.Spec.Labels[state.LabelWeb] = "a.test:80" })
	change(s, s.store.View().Node("b"), func(n *state.Node) {
		n.MinPort, n.PortErrors = 1024, map[string]string{"80/tcp": "port 80: denied", "81/tcp": "another service's"}
	})
	for n := range uint64(3) {
		s.work(n)
		for _, r := range s.reports {
			counts := api.SiteCounts{Route: "a.test", Latency: n * second, Errors: n * 5}
			counts.Limited, counts.LimitsProxy = n*15, r == s.reports["a"]
			counts.Buckets[0], counts.Buckets[2] = n*40, n*10
			r.Sites = []api.SiteCounts{counts, {Route: "invented.test", Errors: n}}
		}
		s.step()
	}
	equal(t, "sites", s.Stats().Sites, []api.SiteStats{
		{
			Route: "a.test", ServiceID: "web", URL: "https://a.test", Requests: 10, Errors: 1, Latency: 0.02,
			NeedsTask: true, Limited: 3, LimitsProxy: true,
		},
	})
	equal(t, "ports", s.Stats().ClosedWebPorts,
		[]api.ClosedPort{{NodeID: "b", Port: 80, Error: "denied", Privileged: true}})
	const labels = `{site="a.test",service="shop_web",stack="shop"`
	for _, line := range []string{
		"requests_total" + labels + "} 200", "errors_total" + labels + "} 20", "limited_total" + labels + "} 60",
		"latency_seconds_bucket" + labels + `,le="0.025"} 160`, "latency_seconds_bucket" + labels + `,le="+Inf"} 200`,
		"latency_seconds_sum" + labels + "} 4", "latency_seconds_count" + labels + "} 200",
	} {
		if !strings.Contains(s.metrics(), "\nmeshswarm_site_"+line+"\n") {
			t.Errorf("the metrics lack %s", line)
		}
	}
}

func TestEvidenceAgainstSites(t *testing.T) {
	const task = "web1"
	for name, c := range map[string]struct {
		a, b api.SiteCounts // the reports of two nodes
		want api.SiteStats
	}{
		"timeouts": {
			a:    api.SiteCounts{TimingOut: task},
			want: api.SiteStats{HungTask: task, Cause: api.CauseTimeout},
		},
		"one client": {a: api.SiteCounts{Errors: 1, OneClient: true}, want: api.SiteStats{OneClient: true}},
		"several clients at another node": {
			a: api.SiteCounts{Errors: 1, OneClient: true}, b: api.SiteCounts{Errors: 1},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestSwarm(t)
			change(s, s.store.View().Service("web"), func(web *state.Service) {
				web.Spec.Labels[state.LabelWeb] = "a.test:80"
			})
			for n := range uint64(3) {
				s.work(n)
				for node, counts := range map[string]api.SiteCounts{"a": c.a, "b": c.b} {
					counts.Route, counts.Errors = "a.test", n*counts.Errors
					s.reports[node].Sites = []api.SiteCounts{counts}
				}
				s.step()
			}
			all := s.Stats().Sites[0]
			got := api.SiteStats{HungTask: all.HungTask, Cause: all.Cause, OneClient: all.OneClient}
			equal(t, "site", got, c.want)
		})
	}
}

// TestFixedStatusIsNoFailure: a site that answers 503 on purpose must not raise a warning.
func TestFixedStatusIsNoFailure(t *testing.T) {
	s := newTestSwarm(t)
	change(s, s.store.View().Service("web"), func(web *state.Service) {
		web.Spec.Labels[state.LabelWeb] = "a.test,status=503"
	})
	for n := range uint64(3) {
		s.work(n)
		for _, r := range s.reports {
			r.Sites = []api.SiteCounts{{Route: "a.test", Errors: n * 50}}
			r.Sites[0].Buckets[0] = n * 50
		}
		s.step()
	}
	equal(t, "sites", s.Stats().Sites,
		[]api.SiteStats{{Route: "a.test", ServiceID: "web", URL: "https://a.test", Requests: 10}})
}

func TestRecentFailuresOfAllNodes(t *testing.T) {
	s := newTestSwarm(t)
	change(s, s.store.View().Service("web"), func(web *state.Service) {
		web.Spec.Labels[state.LabelWeb], web.Stopped = "a.test:80", time.Now()
	})
	s.work(0)
	for node, failures := range map[string]api.RecentFailures{
		"a": {Count: 2, Age: 90, Cause: api.CauseTimeout},
		"b": {Count: 3, Age: 20, Cause: api.CauseRefused, OneClient: true},
	} {
		s.reports[node].Sites = []api.SiteCounts{{Route: "a.test", GatewayErrors: failures}}
	}
	s.step()
	equal(t, "the site of a stopped stack", s.Stats().Sites, []api.SiteStats{{
		Route: "a.test", ServiceID: "web", URL: "https://a.test",
		GatewayErrors: api.RecentFailures{Count: 5, Age: 20, Cause: api.CauseRefused},
	}})
}
