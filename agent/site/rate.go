package site

import (
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
	"unique"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// proxyHintFor is how long a site reports that it has refused a request from an untrusted proxy.
const proxyHintFor = 10 * time.Minute

// rateLimit is the option rate of a site.
type rateLimit struct {
	// id is the route with the rate. A client's count therefore outlasts other changes, and begins again with a new
	// rate.
	id unique.Handle[string]
	// A client regains one request in each interval, and all of them in refill.
	interval, refill time.Duration
}

// rateLimitOf returns nil for a site without the option.
func rateLimitOf(s *sitespec.Site) *rateLimit {
	requests, period := s.RateLimit()
	if requests == 0 {
		return nil
	}
	n := time.Duration(requests)
	return &rateLimit{id: unique.Make(s.Route() + " " + s.Rate), interval: period / n, refill: period / n * n}
}

// rateSiteOf returns the site whose rate applies to s: s itself, or else the closest site above it that has one. It
// returns nil if there is none, or if s has no tasks to protect. sites are those of the host, the longest path first.
func rateSiteOf(s *site, sites []*site) *site {
	i := slices.IndexFunc(sites, func(o *site) bool { return o.Rate != "" && hasPathPrefix(s.Path, o.Path) })
	if i < 0 || s.Port == 0 {
		return nil
	}
	return sites[i]
}

// nodeAddrs returns the addresses from which tasks arrive if they call a site at its public address. A loopback address
// is never one of them, because tasks cannot connect to it.
func nodeAddrs(nodes map[string]state.AssignedNode) map[netip.Addr]bool {
	all := map[netip.Addr]bool{}
	for _, n := range nodes {
		labelled, _ := state.ParseWebAddresses(n.WebAddrs) // most nodes have no label
		for _, addr := range append(labelled, n.Mesh.Endpoint.Addr()) {
			if addr.IsValid() && !addr.IsLoopback() {
				all[addr.Unmap().WithZone("")] = true
			}
		}
	}
	return all
}

// admitRate counts a request against the site's rate, and reports whether it may go on. If not, it answers.
func (e *exchange) admitRate() bool {
	limit := e.site.options.rate
	if limit == nil || e.needsHTTPS() { // the request that follows the redirect counts
		return true
	}
	client := e.clientAddr()
	if e.isTask() || e.routes.nodeAddrs[client] {
		return true
	}
	wait, isRepeated := e.server.buckets.take(limit, client)
	if wait == 0 {
		return true
	}
	e.limited, e.unlogged = true, isRepeated
	if e.namesEarlierClient(client) {
		e.site.counters.limitedProxy.Store(new(e.began))
	}
	seconds := (wait + time.Second - 1) / time.Second
	e.Header().Set("Retry-After", strconv.Itoa(int(seconds)))
	e.page(http.StatusTooManyRequests)
	return false
}

// namesEarlierClient reports whether X-Forwarded-For claims that client is only a proxy.
func (e *exchange) namesEarlierClient(client netip.Addr) bool {
	first, _, _ := strings.Cut(e.in.Header.Get("X-Forwarded-For"), ",")
	claimed, err := parseForwardedAddr(strings.TrimSpace(first))
	return err == nil && claimed.Unmap().WithZone("") != client
}
