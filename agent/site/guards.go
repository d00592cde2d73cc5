package site

import (
	"net/http"
	"net/netip"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// siteGuards is sitespec.Guards with the node's sites. The zero value admits everybody.
type siteGuards struct {
	// allow, auth and authURL are the sites that have these options: the site itself, one above it, or nil.
	allow, auth, authURL *site
	clients              sitespec.Clients
}

// include reports whether a request that passes g passes other, too.
func (g siteGuards) include(other siteGuards) bool {
	has := func(own, wanted *site) bool { return wanted == nil || own == wanted }
	hasClients := other.clients == sitespec.AnyClients || g.clients == other.clients
	return hasClients && has(g.allow, other.allow) && has(g.auth, other.auth) && has(g.authURL, other.authURL)
}

// servedSites returns all sites, and the same ones as package state takes them.
func (rs *routes) servedSites() (sites []*site, served []sitespec.ServiceSite) {
	for _, ofHost := range rs.hosts {
		for _, s := range ofHost {
			sites = append(sites, s)
			served = append(served, sitespec.ServiceSite{
				Service: s.serviceName, Stack: s.stack, Site: s.Site, Legacy: s.assigned.IsLegacy(*s.Site),
			})
		}
	}
	return sites, served
}

// prepareGuards gives the sites their guards. Every node has all sites and their passwords, so a path finds those of
// the site above it in any service.
func (rs *routes) prepareGuards(nodes map[string]state.AssignedNode) {
	sites, served := rs.servedSites()
	byServed := make(map[*sitespec.ServiceSite]*site, len(sites))
	for i, s := range sites {
		byServed[&served[i]] = s
	}

	hasPrivate := false
	for i, g := range sitespec.GuardsOf(served) {
		s := sites[i]
		s.guards = siteGuards{
			allow: byServed[g.Allow], auth: byServed[g.Auth], authURL: byServed[g.AuthURL], clients: g.Clients,
		}
		if g.Any() {
			s.Site = withGuards(*s.Site, g)
		}
		hasPrivate = hasPrivate || g.Clients == sitespec.PrivateClients
	}

	if hasPrivate {
		rs.advertised = advertisedAddrs(nodes)
	}
}

// withGuards returns a copy of a site, as if the options that it inherits were its own.
func withGuards(s sitespec.Site, g sitespec.Guards) *sitespec.Site {
	if g.Allow != nil {
		s.Allow = g.Allow.Allow
	}
	if g.Auth != nil {
		s.Auth = g.Auth.Auth
	}
	if g.AuthURL != nil {
		s.AuthURL = g.AuthURL.AuthURL
		s.AuthHeaders = g.AuthURL.AuthHeaders
	}
	return &s
}

// allowedSubnets returns the subnets of a site's option allow, and those of them that admit tasks. A subnet such as
// 10.0.0.0/8 is meant for an office, and contains the swarm's addresses only by chance.
func allowedSubnets(s *site) (all, forTasks []netip.Prefix) {
	pools := s.assigned.Pools
	for _, text := range s.Allow.List() {
		subnet, _ := netip.ParsePrefix(text) // an invalid one contains no address
		all = append(all, subnet)

		isFromBeforeRule := len(pools) == 0
		if isFromBeforeRule || state.IsInside(subnet, pools) {
			forTasks = append(forTasks, subnet)
		}
	}
	return all, forTasks
}

// admitAddress reports whether the option allow and the site's domain admit the client. If not, it answers.
func (e *exchange) admitAddress() bool {
	o := e.site.options
	switch {
	case o.allow != nil && !anyContains(o.allow, e.clientAddr()):
		e.reason = reasonAllow
	case o.allow != nil && e.isTask() && !anyContains(o.allowTasks, e.conn.addr):
		e.reason = reasonAllowTasks
	case !e.domainAdmitsClient():
		e.reason = reasonPrivate
	default:
		return true
	}

	e.page(http.StatusForbidden)
	return false
}
