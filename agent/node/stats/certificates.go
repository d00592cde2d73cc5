package stats

import (
	"cmp"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

var certificateMetrics = []metric[*state.Certificate]{
	{"expiry_timestamp_seconds", "When the certificate of a site ends; 0 before the first one.",
		func(c *state.Certificate) float64 { return float64(max(c.NotAfter.Unix(), 0)) }},
	{"failing", "1 if the last attempt to get the certificate has failed.",
		func(c *state.Certificate) float64 { return one(c.Failure != nil) }},
}

func (s *snapshot) writeCertificates(w io.Writer) {
	byHost := map[string]*state.Certificate{}
	for _, c := range s.view.Certificates() {
		if c.Unused.IsZero() {
			byHost[c.Key()] = c
		}
	}
	for _, site := range control.ListSites(s.view, time.Now()) {
		if site.Wildcard != "" {
			byHost[site.Host] = s.view.Certificate(site.Wildcard)
		}
	}
	var all []series[*state.Certificate]
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		all = append(all, series[*state.Certificate]{labels("host", host), byHost[host]})
	}
	write(w, "certificate", certificateMetrics, all)
}

// troubledSites returns one site of each host whose certificate is not ready, and the sites whose authentication
// service is missing. It reads the present store, so that a problem ends at once. Hosts that use a wildcard's
// certificate count as that wildcard.
func (c *Collector) troubledSites() (troubled []api.Site) {
	seen := map[string]bool{}
	v, now := c.cfg.Store.View(), time.Now()
	for _, s := range append(control.ListSites(v, now), control.ListTaskCertificates(v, now)...) {
		s.Host = cmp.Or(s.Wildcard, s.Host)
		if key := state.CertificateKey(s.Host, s.ForTasks); s.State != api.SiteReady && !seen[key] {
			troubled, seen[key] = append(troubled, s), true
		} else if s.AuthProblem != "" {
			s.State = api.SiteReady // another site of the host has the certificate's problem
			troubled = append(troubled, s)
		}
	}
	return troubled
}
