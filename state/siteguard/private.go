package siteguard

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state/sitespec"
)

// The option public has two effects on a private domain: it removes a guard, and it admits the internet. A user who
// asks for the first must not get the second unawares.

// loopbackRanges and privateRanges are about the clients that a private domain admits, as values of the option allow.
var (
	loopbackRanges = []string{"127.0.0.0/8", "::1/128"}
	privateRanges  = []string{"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"}
)

// clientsOf returns the clients that a host admits without a guard or the option public.
func clientsOf(host string) sitespec.Clients {
	return sitespec.GuardsOf([]sitespec.ServiceSite{{Site: &sitespec.Site{Host: host}}})[0].Clients
}

// hasPrivateSites reports whether any site has a private domain.
func (sw Swarm) hasPrivateSites() bool {
	isPrivate := func(s sitespec.Site) bool { return clientsOf(s.Host) != sitespec.AnyClients }
	for _, s := range sw.Services {
		if slices.ContainsFunc(s.Sites, isPrivate) {
			return true
		}
	}
	return false
}

// losesPrivacy reports whether a rollback would open a private URL with an option public that has been removed since.
func (c comparison) losesPrivacy(l Loss) bool {
	if c.change != Rollback || !c.canLose(l) {
		return false
	}

	isOpened := l.Now.Public && !l.Now.Guards.Any() && clientsOf(l.Now.Host) != sitespec.AnyClients
	return isOpened && l.Was.Guards.Clients != sitespec.AnyClients
}

// opensToInternet reports whether the option public would do more to a site than remove the guards that it inherits.
func opensToInternet(s sitespec.Site) bool {
	return clientsOf(s.Host) != sitespec.AnyClients && !IsGuarded(s)
}

// keptPrivate returns a site whose option allow stands in for its private domain. It names the pools, because only
// they admit tasks.
func keptPrivate(s sitespec.Site, pools []netip.Prefix) sitespec.Site {
	ranges := slices.Clone(loopbackRanges)
	if clientsOf(s.Host) == sitespec.PrivateClients {
		ranges = append(ranges, privateRanges...)
	}
	for _, pool := range pools {
		if !slices.Contains(ranges, pool.String()) {
			ranges = append(ranges, pool.String())
		}
	}

	s.Allow = sitespec.Lines(strings.Join(ranges, "\n"))
	return s
}
