package deploy

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// keepGuards changes the sites of the earlier specs that an undo restores, so that they admit no request that the
// present sites refuse. A site's guards are the options that restrict access, such as auth and allow. keepGuards also
// drops the routes that now belong to a service that is not undone.
func (r *run) keepGuards(earlier map[string]*swarm.ServiceSpec) {
	for _, s := range r.sw.sorted() {
		if spec := earlier[s.Spec.Name]; spec != nil {
			for _, site := range r.guardedFromOthers(s) {
				if indexOfRoute(state.SitesOf(spec.Labels), site) < 0 {
					siteguard.SetSites(spec, append(state.SitesOf(spec.Labels), site))
				}
			}
		}
		stays := earlier[s.Spec.Name] == nil && (r.stays(s.Spec.Name) || !pointer.Value(r.change(s.Spec.Name)).Created)
		for _, present := range state.SitesOf(s.Spec.Labels) {
			if present.Standby {
				continue
			}
			spec, site := siteAfterUndo(earlier, present)
			if spec == nil {
				continue
			}
			sites := state.SitesOf(spec.Labels)
			guarded := withGuards(site, present)
			switch {
			case stays && site.Route() == present.Route():
				siteguard.SetSites(spec, slices.DeleteFunc(sites, func(o sitespec.Site) bool { return o == site }))
			case stays, guarded == site:
			case site.Route() == present.Route():
				siteguard.SetSites(spec, sitespec.MergeSites(sites, guarded))
			default: // the deploy has added a route, whose requests would fall back to a wider one
				guarded.Host, guarded.Path = present.Host, present.Path
				guarded.Default = false
				guarded.Strip = false
				siteguard.SetSites(spec, append(sites, guarded))
			}
		}
	}
}

// guardedFromOthers returns the sites of a service that are stricter than the site of an unchanged service which would
// otherwise get their requests.
func (r *run) guardedFromOthers(s *Service) (guarded []sitespec.Site) {
	unchanged := map[string]*swarm.ServiceSpec{}
	for name, other := range r.sw.Services {
		if r.change(name) == nil {
			unchanged[name] = &other.Spec
		}
	}
	for _, site := range state.SitesOf(s.Spec.Labels) {
		if spec, wider := siteAfterUndo(unchanged, site); spec != nil && withGuards(wider, site) != wider {
			guarded = append(guarded, site)
		}
	}
	return guarded
}

// siteAfterUndo returns the site of the earlier specs that would get the requests of a present site, with its spec.
func siteAfterUndo(earlier map[string]*swarm.ServiceSpec, present sitespec.Site) (*swarm.ServiceSpec, sitespec.Site) {
	var owner *swarm.ServiceSpec
	var best sitespec.Site
	_, parent, _ := strings.Cut(present.Host, ".")
	for _, host := range []string{present.Host, "*." + parent} {
		for _, name := range slices.Sorted(maps.Keys(earlier)) {
			for _, site := range state.SitesOf(earlier[name].Labels) {
				covers := site.Host == host && strings.HasPrefix(present.Path+"/", site.Path+"/")
				isCloser := owner == nil || len(site.Path) > len(best.Path)
				if covers && !site.Standby && isCloser {
					owner, best = earlier[name], site
				}
			}
		}
		if owner != nil {
			break
		}
	}
	return owner, best
}

// withGuards returns site with the access restrictions of newer. It keeps its own restrictions where newer sets none.
func withGuards(site, newer sitespec.Site) sitespec.Site {
	if site.Redirect != "" || site.Status != 0 {
		return site // it lets nobody in
	}
	if newer.Status != 0 {
		return sitespec.Site{Host: site.Host, Path: site.Path, HTTP: site.HTTP && newer.HTTP, Status: newer.Status,
			Cert: site.Cert, Key: site.Key, Default: site.Default}
	}
	site.Auth = cmp.Or(newer.Auth, site.Auth)
	site.Allow = allowedByBoth(site.Allow, newer.Allow)
	if newer.AuthURL != "" {
		site.AuthURL, site.AuthHeaders = newer.AuthURL, newer.AuthHeaders
	}
	if site.HTTP && !newer.HTTP {
		site.HTTP = false
		site.Cert, site.Key = newer.Cert, newer.Key
		site.HSTS = newer.HSTS
	}
	return site
}

// allowedByBoth returns the subnets that two values of allow both admit. If they have none in common, it returns the
// newer value, because an empty one would admit everybody.
func allowedByBoth(earlier, newer sitespec.Lines) sitespec.Lines {
	var both []string
	for _, was := range earlier.List() {
		for _, is := range newer.List() {
			a, _ := netip.ParsePrefix(was)
			b, _ := netip.ParsePrefix(is)

			narrower := was
			if b.Bits() > a.Bits() {
				narrower = is
			}
			if a.Overlaps(b) && !slices.Contains(both, narrower) {
				both = append(both, narrower)
			}
		}
	}

	return cmp.Or(sitespec.Lines(strings.Join(both, "\n")), newer, earlier)
}
