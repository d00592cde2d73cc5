package scope

import (
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const (
	webKey        = "x-web"
	notYourDomain = "is not one of yours: an admin allows it with `meshswarm access update --domain-add`"
)

// covers reports whether a domain is a host, or the wildcard for it. As in sites, a wildcard stands for one label.
func covers(domain, host string) bool {
	_, parent, _ := strings.Cut(host, ".")
	return domain == host || domain == "*."+parent
}

func (c *Checker) hasDomain(host string) bool {
	return slices.ContainsFunc(c.scope.Domains, func(domain string) bool { return covers(domain, host) })
}

// othersHosts returns the hosts of other stacks that a domain covers.
func (c *Checker) othersHosts(domain string) (hosts []string) {
	for r := range c.others.names {
		if r.kind == kindHost && covers(domain, r.name) {
			hosts = append(hosts, r.name)
		}
	}
	return hosts
}

func (c *Checker) siteUses(s *swarm.ServiceSpec) (uses []use) {
	for _, site := range state.SitesOf(s.Labels) {
		uses = append(uses, c.hostUse(site))
		for _, name := range site.Secrets() {
			u := c.contentUse(s, findContent(c.v, state.KindSecret, "", name), webKey)
			u.item, u.leadsOut = site.Host, false // no task can read it
			uses = append(uses, u)
		}
		if site.AuthURL != "" && !c.isOwnAuthURL(site, stackOf(s)) {
			uses = append(uses, use{key: webKey, item: site.Host, what: "an auth_url outside your stacks",
				why: needsAdmin, id: identity("auth", site.AuthURL), shared: true})
		}
		if options := unlistedOptions(site); options != "" {
			uses = append(uses, use{key: webKey, item: site.Host, what: "the option " + options + " of " + site.Route(),
				why: needsAdmin, id: identity("options", site.Host, options), shared: true, leadsOut: true})
		}
	}
	return uses
}

// hostUse returns the use of a site's host. Sites on one host share its cookies and its certificate. A rate and the
// guards also apply to the paths below their site, and the option public escapes those of the sites above.
func (c *Checker) hostUse(site sitespec.Site) use {
	u := use{key: webKey, item: site.Host, what: "the domain " + site.Host, shared: true}
	if !c.hasDomain(site.Host) {
		u.why, u.id = notYourDomain, identity(kindHost, site.Host)
	}
	if len(c.othersHosts(site.Host)) == 0 {
		return u
	}
	if u.why == "" {
		u.why = taken
	}
	u.id = identity(kindHost, site.Route(), site.Cert, site.Key, site.DNS, site.HTTP, site.Rate, c.sharedGuards(site))
	u.leadsOut = true
	return u
}

// whyNoCertificate says why the scope's tasks may not have a certificate for a domain, or returns "". With its key they
// could pass for every site and server of that name.
func (c *Checker) whyNoCertificate(domain string) string {
	if !c.hasDomain(domain) {
		return notYourDomain
	}

	isOthers := func(s *state.Service) bool { return !c.owns(s.Spec.Labels) }
	for used, services := range c.v.CertificateUsers() {
		if covers(domain, used) && slices.ContainsFunc(services, isOthers) {
			return taken
		}
	}
	if len(c.othersHosts(domain)) > 0 {
		return taken
	}
	return ""
}

// sharedGuards returns the options with which a site on a shared host affects the guards of other stacks. Its own allow
// or auth-url counts if it replaces theirs, and if their paths inherit it. The users of auth are in a secret that the
// deployer may change anyway.
func (c *Checker) sharedGuards(site sitespec.Site) string {
	var allow sitespec.Lines
	var authURL string
	var hasAuth bool
	for _, other := range c.othersSites() {
		isBelow := covers(site.Host, other.Host) && other.Path != "" && isAbove(site, other)
		replaces := covers(other.Host, site.Host) && isAbove(other, site)
		if isBelow || (replaces && other.Allow != "") {
			allow = site.Allow
		}
		if isBelow || (replaces && other.AuthURL != "") {
			authURL = site.AuthURL
		}
		if isBelow || (replaces && other.Auth != "") {
			hasAuth = site.Auth != ""
		}
	}
	return identity("guards", site.Public, allow, authURL, hasAuth)
}

// readOthersSites returns the sites of the services outside the scope.
func (c *Checker) readOthersSites() (sites []sitespec.Site) {
	for _, s := range c.v.Services() {
		if !c.owns(s.Spec.Labels) {
			sites = append(sites, s.Sites()...)
		}
	}
	return sites
}

// isAbove reports whether the path of a is that of b, or a prefix of it.
func isAbove(a, b sitespec.Site) bool { return strings.HasPrefix(b.Path+"/", a.Path+"/") }

// isOwnAuthURL reports whether only a site of the scope can answer an auth-url. Nodes would pass another site's answer
// on to the client, past that site's own guards.
func (c *Checker) isOwnAuthURL(site sitespec.Site, stack string) bool {
	host := authHost(site)
	if c.others.has(kindHost, host) {
		return false
	}
	if strings.Contains(host, ".") {
		return c.hasDomain(host) || c.ours.has(kindHost, host)
	}
	for _, name := range authServices(stack, site) {
		if s := c.v.ServiceByName(name); s != nil && !c.owns(s.Spec.Labels) {
			return false
		}
	}
	return true
}

// reachedByAuthURL describes the sites of the scope whose auth-url would start to lead to another stack's service once
// that service has the spec s. The URL was allowed only because no such service existed.
func (c *Checker) reachedByAuthURL(s *swarm.ServiceSpec) (texts []string) {
	old := c.v.ServiceByName(s.Name)
	hadSites := old != nil && len(state.SitesOf(old.Spec.Labels)) > 0
	if hadSites || c.owns(s.Labels) || len(state.SitesOf(s.Labels)) == 0 {
		return nil
	}
	isNamed := func(name string) bool { return strings.EqualFold(name, s.Name) }
	for _, own := range c.own {
		for _, site := range state.SitesOf(own.Labels) {
			if slices.ContainsFunc(authServices(stackOf(own), site), isNamed) {
				texts = append(texts, fmt.Sprintf("the auth_url of its site %s can lead to service %s, past the "+
					"guards of that service's sites", site.Route(), s.Name))
			}
		}
	}
	return texts
}

// unlistedOptions returns the options of a site that need an admin; "" if none. These are all that are not listed as
// free below: options that affect other sites, and any new option.
func unlistedOptions(s sitespec.Site) string {
	free := sitespec.Site{
		Host: s.Host, Path: s.Path, Port: s.Port, HTTP: s.HTTP, Strip: s.Strip, H2C: s.H2C, Log: s.Log,
		Standby: s.Standby, Redirect: s.Redirect, Auth: s.Auth, Cert: s.Cert, Key: s.Key, TLS: s.TLS, Sticky: s.Sticky,
		Timeout: s.Timeout, Compress: s.Compress, HSTS: s.HSTS, Headers: s.Headers, RequestHeaders: s.RequestHeaders,
		Allow: s.Allow, AuthURL: s.AuthURL, AuthHeaders: s.AuthHeaders, DNS: s.DNS, Status: s.Status,
		MaxBody: s.MaxBody, Rate: s.Rate, Public: s.Public, Passive: s.Passive,
	}
	if free == s {
		return ""
	}
	lacks, _ := free.Inherit(s)
	return strings.Join(lacks, ", ")
}

// coveredSites describes the wildcard sites of others from which a deployer could take hosts.
func (c *Checker) coveredSites() (texts []string) {
	for _, domain := range c.scope.Domains {
		if strings.HasPrefix(domain, "*.") && c.others.has(kindHost, domain) {
			texts = append(texts, fmt.Sprintf("its sites can take hosts from the site %s of another stack", domain))
		}
	}
	return texts
}
