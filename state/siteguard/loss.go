package siteguard

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state/sitespec"
)

// Change is the kind of a change. It decides what counts as a loss.
type Change int

const (
	// Request is what a user asks for: a change of one service, or a whole deploy.
	Request Change = iota
	// Step is a part of a deploy that has been accepted as a Request.
	Step
	// Rollback returns to earlier sites, whose option public is older than the guards that it would remove.
	Rollback
)

// Loss is a URL that a change would serve without some of its guards.
type Loss struct {
	Host, Path string
	// Was and Now serve the URL before and after the change.
	Was, Now *Route
	// guards is empty if the URL loses the protection of its private domain instead.
	guards []*guard
	pools  []netip.Prefix
}

// Losses returns the URLs that lose a guard between two moments, sorted. A URL that is no longer served loses nothing.
func Losses(before, after Swarm, change Change) (losses []Loss) {
	if !before.HasGuards() && (change != Rollback || !before.hasPrivateSites()) {
		return nil
	}

	after.Open = OpenAfter(before, after, change)
	c := comparison{before: before.table(), after: after.table(), change: change}

	hosts := slices.AppendSeq(slices.Collect(maps.Keys(c.before.paths)), maps.Keys(c.after.paths))
	for _, host := range sortedSet(hosts) {
		paths := slices.Concat(c.before.paths[c.before.hostFor(host)], c.after.paths[c.after.hostFor(host)])
		for _, path := range sortedSet(paths) {
			l := Loss{Host: host, Path: path, Was: c.before.find(host, path), Now: c.after.find(host, path)}
			l.guards = c.lostGuards(l)
			l.pools = before.Pools
			if l.guards != nil || c.losesPrivacy(l) {
				losses = append(losses, l)
			}
		}
	}
	return losses
}

func sortedSet(texts []string) []string {
	slices.Sort(texts)
	return slices.Compact(texts)
}

// comparison is the state of Losses.
type comparison struct {
	before, after table
	change        Change
}

// canLose reports whether a URL has to stay as well protected as it was.
func (c comparison) canLose(l Loss) bool {
	if l.Was == nil || l.Now == nil || l.Now.Status != 0 || c.isOnPurpose(l) {
		return false
	}

	// A host that gets its own sites, or falls back to a wildcard or the default, is another site altogether, unless
	// the same tasks answer.
	return l.Was.Host == l.Now.Host || l.Was.Service == l.Now.Service
}

func (c comparison) lostGuards(l Loss) (lost []*guard) {
	if !c.canLose(l) {
		return nil
	}

	for _, g := range guards {
		if l.Was.has(g) && !c.keeps(l, g) {
			lost = append(lost, g)
		}
	}
	return lost
}

// isOnPurpose reports whether somebody has written the option public for the URL.
func (c comparison) isOnPurpose(l Loss) bool {
	earlier := c.before.routes[l.Now.Route()]
	switch {
	case c.change == Rollback:
		return earlier == nil && (l.Now.Public || l.Now.Legacy) // the site returns as it was
	case !l.Now.Public:
		return false
	case c.change == Step, l.Was.Route() == l.Now.Route(), l.Was.Service != l.Now.Service:
		return true
	}

	// A site that has long been public says nothing about a guarded path that an older file lacks.
	return earlier == nil || !earlier.Public
}

// keeps reports whether a URL that had a guard still has it, or does not need it.
func (c comparison) keeps(l Loss, g *guard) bool {
	isSameRoute := l.Was.Route() == l.Now.Route()
	switch {
	case l.Now.has(g):
		return true
	case g == authURL && l.Now.Guards.Exempt:
		return !isSameRoute || !l.Was.owns(g)
	case g != allow && l.Now.Redirect != "":
		return c.redirectKeeps(l, g)
	}

	// A deploy may create a path before its host. The path has then inherited from a wildcard only in passing.
	wasBelowWildcard := !l.Was.Wildcard() && g.source(l.Was.Guards).Wildcard()
	return c.change == Step && wasBelowWildcard && c.before.routes[l.Host] == nil && c.after.routes[l.Host] != nil
}

// redirectKeeps reports whether a redirect does not lead to the same tasks without a guard.
func (c comparison) redirectKeeps(l Loss, g *guard) bool {
	path := l.Path
	if l.Now.Strip {
		path = strings.TrimPrefix(path, l.Now.Path)
	}

	target := c.after.find(l.Now.Redirect, path)
	if target == nil || target.Port == 0 || target.Service != l.Was.Service {
		return true
	}

	isOwnDomain := target.Host == l.Now.Redirect || target.Host == wildcardOf(l.Now.Redirect)
	return !isOwnDomain || target.has(g) || target.Public
}

// URL returns HOST[/PATH].
func (l Loss) URL() string { return l.Host + l.Path }

// Options names the guards that are lost, such as "allow and auth".
func (l Loss) Options() string {
	if l.guards == nil {
		return "the limit to private clients"
	}

	var options []string
	for _, g := range l.guards {
		options = append(options, g.option)
	}
	return strings.Join(options, " and ")
}

// Source returns the site that had the first of the lost guards.
func (l Loss) Source() *sitespec.ServiceSite {
	if l.guards == nil {
		return &l.Was.ServiceSite
	}
	return l.guards[0].source(l.Was.Guards)
}

// publicLine returns a site with the option public. It leaves out the options that a Compose file writes differently,
// or that may be long.
func publicLine(s sitespec.Site) string {
	short := s.WithSecrets(func(string) string { return "" })
	short.Headers, short.RequestHeaders = "", ""
	short.AuthURL, short.AuthHeaders = "", ""

	isComplete := short == s
	short.Public = false
	if isComplete {
		return short.String() + ",public"
	}
	return short.String() + ",…,public"
}

// siteAt returns a site for exactly the URL of a loss, which serves it as the wider site Now does.
func siteAt(l Loss) sitespec.Site {
	s := *l.Now.Site
	s.Host, s.Path = l.Host, l.Path
	s.Default, s.Strip, s.Standby = false, false, false

	if l.Now.Host != l.Host { // certificates and records belong to a host
		s.Cert, s.Key, s.DNS = "", "", false
	}
	if l.Was.Host == l.Host {
		s.HTTP, s.HSTS = l.Was.HTTP, l.Was.HSTS
	}
	if s.HTTP {
		s.Cert, s.Key = "", ""
	}
	return s
}
