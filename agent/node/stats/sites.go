package stats

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// siteShare is a node's part of a site's requests: all since its agent began, and those that its last report adds.
type siteShare struct{ total, grown api.SiteCounts }

// site is the requests of a site, over all nodes.
type site struct {
	sitespec.Site
	service string
	total   api.SiteCounts // since the Collector has known the site
	// requests, errors, abandoned and latency (in seconds) are per second.
	requests, errors, abandoned, latency float64
	hung                                 string // the ID of a task
	cause                                string
	// severalClients is set if a node has seen errors from more than one client, or cannot tell.
	severalClients bool
	failsProbe     bool

	gatewayErrors, withoutTask api.RecentFailures
	stopped                    bool // its stack is stopped

	limited     float64 // per second
	limitsProxy bool
}

// addFailures adds one node's failures to the sum over the other nodes. age is the age of that node's report.
func addFailures(sum *api.RecentFailures, reported api.RecentFailures, age time.Duration) {
	if reported.Count == 0 {
		return
	}
	isFirst := sum.Count == 0
	if latest := max(reported.Age, 0) + age.Seconds(); isFirst || latest < sum.Age {
		sum.Age, sum.Cause = latest, reason.Clip(reported.Cause, 32)
	}
	sum.Count += reported.Count
	sum.OneClient = reported.OneClient && (isFirst || sum.OneClient)
}

func combine(a, b api.SiteCounts, op func(a, b uint64) uint64) api.SiteCounts {
	out := api.SiteCounts{
		Latency: op(a.Latency, b.Latency), Errors: op(a.Errors, b.Errors), Abandoned: op(a.Abandoned, b.Abandoned),
		Limited: op(a.Limited, b.Limited),
	}
	for i := range out.Buckets {
		out.Buckets[i] = op(a.Buckets[i], b.Buckets[i])
	}
	return out
}

// addSites records the site counts of a node's report, and their growth since its last report.
func (n *node) addSites(reported []api.SiteCounts, last *node) {
	n.sites = make(map[string]siteShare, len(reported))
	for _, c := range reported {
		share := siteShare{total: c}
		if n.perSecond > 0 {
			share.grown = combine(c, last.sites[c.Route].total, since)
			n.idle = n.idle && share.grown.Requests() == 0 && share.grown.Limited == 0
		}
		n.sites[c.Route] = share
	}
}

// site returns the site with a route that the catalog has.
func (s *snapshot) site(route string) *site { return cmp.Or(s.sites[route], s.catalog.sites[route]) }

// countedSite returns a site to which requests can be added, or nil if the store does not have it.
func (s *snapshot) countedSite(route string) *site {
	if stored := s.catalog.sites[route]; stored != nil && s.sites[route] == nil {
		s.sites[route] = new(*stored)
	}
	return s.sites[route]
}

// addSites adds up the nodes' shares of the sites that the store has.
func (s *snapshot) addSites(last *snapshot) {
	s.sites = make(map[string]*site, len(last.sites))
	for route, before := range last.sites {
		if t := s.countedSite(route); t != nil {
			t.total = before.total
		}
	}

	for id, n := range s.reports {
		for route, share := range n.sites {
			t := s.countedSite(route)
			if t == nil {
				continue
			}
			t.requests += float64(share.grown.Requests()) * n.perSecond
			if t.Status == 0 { // a fixed status such as 503 is no failure
				t.errors += float64(share.grown.Errors) * n.perSecond
			}
			t.abandoned += float64(share.grown.Abandoned) * n.perSecond
			t.limited += float64(share.grown.Limited) * n.perSecond
			t.limitsProxy = t.limitsProxy || share.total.LimitsProxy
			if task := s.view.Task(share.total.TimingOut); task != nil && task.ServiceID == t.service {
				t.hung = max(t.hung, task.ID)
			}
			if share.grown.Errors > 0 {
				t.cause = max(t.cause, reason.Clip(share.total.Cause, 32))
				t.severalClients = t.severalClients || !share.total.OneClient
				t.failsProbe = t.failsProbe || share.total.FailsProbe
			}
			addFailures(&t.gatewayErrors, share.total.GatewayErrors, s.time.Sub(n.at))
			addFailures(&t.withoutTask, share.total.WithoutTask, s.time.Sub(n.at))
			t.latency += seconds(share.grown.Latency) * n.perSecond
			if last.reports[id] != n {
				t.total = combine(t.total, share.grown, func(a, b uint64) uint64 { return a + b })
			}
		}
	}
}

// siteStats returns the sites by their routes, and the ports for them that nodes cannot open.
func (s *snapshot) siteStats() (sites []api.SiteStats, closed []api.ClosedPort) {
	if len(s.catalog.sites) == 0 {
		return nil, nil
	}
	settings := s.view.WebSettings()
	var all []sitespec.Site
	for _, route := range slices.Sorted(maps.Keys(s.catalog.sites)) {
		t := s.site(route)
		one := api.SiteStats{
			Route: route, ServiceID: t.service, URL: settings.URL(t.Site), Requests: t.requests, Errors: t.errors,
			Abandoned: t.abandoned, HungTask: t.hung, Cause: t.cause, OneClient: t.errors > 0 && !t.severalClients,
			GatewayErrors: t.gatewayErrors, WithoutTask: t.withoutTask, NeedsTask: t.Port != 0 && !t.stopped,
			Limited: t.limited, LimitsProxy: t.limitsProxy, FailsProbe: t.failsProbe,
		}
		if t.hung != "" {
			one.Cause = api.CauseTimeout
		}
		if t.requests > 0 {
			one.Latency = t.latency / t.requests
		}
		sites, all = append(sites, one), append(all, t.Site)
	}
	ports := settings.Ports(all)
	for _, n := range s.view.Nodes() {
		for _, port := range ports {
			if why := n.PortErrors[fmt.Sprintf("%d/tcp", port)]; why != "" && n.Answers() {
				why = strings.TrimPrefix(why, fmt.Sprintf("port %d: ", port))
				closed = append(closed, api.ClosedPort{
					NodeID: n.ID, Port: port, Error: why, Privileged: port < n.MinPort,
				})
			}
		}
	}
	return sites, closed
}

var siteMetrics = []metric[api.SiteCounts]{
	{"requests_total", "Requests to the site.", func(c api.SiteCounts) float64 { return float64(c.Requests()) }},
	{"errors_total", "Responses with a status of 500 or more.",
		func(c api.SiteCounts) float64 { return float64(c.Errors) }},
	{"abandoned_total", "Requests whose clients have left before the response began.",
		func(c api.SiteCounts) float64 { return float64(c.Abandoned) }},
	{"limited_total", "Requests that a rate limit has refused. The site's other metrics leave them out.",
		func(c api.SiteCounts) float64 { return float64(c.Limited) }},
}

func (s *snapshot) writeSites(w io.Writer) {
	var all []series[api.SiteCounts]
	for _, route := range slices.Sorted(maps.Keys(s.catalog.sites)) {
		name, stack := s.names(s.site(route).service)
		all = append(all, series[api.SiteCounts]{
			labels("site", route, "service", name, "stack", stack), s.site(route).total,
		})
	}
	write(w, "site", siteMetrics, all)
	const name = "meshswarm_site_latency_seconds"
	fmt.Fprintf(w, "# HELP %s Time until the response begins.\n# TYPE %[1]s histogram\n", name)
	for _, one := range all {
		var sum uint64
		for i, n := range one.of.Buckets {
			bound := "+Inf"
			sum += n
			if i < len(api.LatencyBounds) {
				bound = fmt.Sprint(api.LatencyBounds[i].Seconds())
			}
			fmt.Fprintf(w, "%s_bucket%s,le=%q} %d\n", name, strings.TrimSuffix(one.labels, "}"), bound, sum)
		}
		fmt.Fprintf(w, "%s_sum%s %g\n%[1]s_count%[2]s %[4]d\n", name, one.labels, seconds(one.of.Latency), sum)
	}
}
