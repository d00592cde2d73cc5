package compose

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// webKey is the key of a service that declares its sites. Its value is a site in the syntax of --web, a site as a
// mapping, or a list of these.
const webKey = "x-web"

// addSites sets the label with a service's sites. If two sites have the same route, the later one wins, so that an
// override file can replace a site. It returns the positions for Service.SitesAt.
func addSites(l *load, name string, s *types.ServiceConfig, labels map[string]string) map[string]string {
	value, at := s.Extensions[webKey], []string{"services", name, webKey}
	if value == nil {
		checkSiteLabels(l, name, s, labels)
		return nil
	}
	if _, both := labels[state.LabelWeb]; both {
		l.errorAbout(at, "%s: deploy.labels has %s, too: keep one of them", webKey, state.LabelWeb)
		return nil
	}
	var sites []sitespec.Site
	places := map[string]sitePlaces{}
	for i, item := range listOf(value) {
		before, here := len(l.problems), l.sitePlaces[name][i]
		report := func(err error, path ...string) {
			if err != nil {
				place := cmp.Or(here.position(path...), l.sources.position(at...))
				l.errorAtPlace(place, at, "%s: %s: %w", l.subject(at), webKey, err)
			}
		}
		var site sitespec.Site
		var err error
		switch item := item.(type) {
		case string:
			site, err = sitespec.ParseSite(sitespec.Normalize(item))
		case map[string]any:
			here.checkCommas(item, report)
			site = longSite(item, report)
			if len(l.problems) == before {
				err = site.Check()
			}
		default:
			err = errors.New("write HOST[/PATH]:PORT, a mapping with host and port, or a list of these")
		}
		report(err)
		if len(l.problems) > before {
			continue
		}
		site = withSwarmSecrets(l, site, report)
		if first := places[site.Route()]; first[inList].node != nil && first[inList] == here[inList] {
			was := sites[slices.IndexFunc(sites, func(o sitespec.Site) bool { return o.Route() == site.Route() })]
			twice := fmt.Sprintf("site %s is listed twice, at %s and %s", site.Route(),
				strings.TrimSuffix(first.position(), ": "), strings.TrimSuffix(here.position(), ": "))
			checksClients := was.Auth != "" || was.Allow != "" || was.AuthURL != "" || was.Rate != ""
			protected := checksClients || was.Status != 0 || was.MaxBody != 0
			if was != site && protected {
				report(fmt.Errorf("%s, and the first would lose its protection: put all options in one entry", twice))
			} else if was != site {
				report(fmt.Errorf("%s, and only the second would take effect: put all options in one entry", twice))
			}
		}
		sites = sitespec.MergeSites(sites, site)
		places[site.Route()] = here
	}
	if len(sites) > 0 {
		labels[state.LabelWeb] = sitespec.FormatSites(sites)
	}
	return optionPositions(places)
}

// checkSiteLabels refuses a site in the labels of the container, where it has no effect.
func checkSiteLabels(l *load, name string, s *types.ServiceConfig, labels map[string]string) {
	if value := s.Labels[state.LabelWeb]; value != "" && labels[state.LabelWeb] == "" {
		var sites []string
		for _, site := range state.SitesOf(s.Labels) {
			sites = append(sites, site.String())
		}
		if sites == nil {
			sites = []string{value}
		}
		l.errorAbout([]string{"services", name, "labels"}, "the label %s does not create a site under labels, which "+
			"are the container's: write `%s: %s`", state.LabelWeb, webKey, siteList(sites))
	}
	if labels[state.LabelWeb] == "" {
		noteProxyLabels(l, name, s, labels)
	}
}

func siteList(sites []string) string {
	if len(sites) == 1 && !strings.ContainsAny(sites[0], " *") && !strings.HasSuffix(sites[0], ":") {
		return sites[0]
	}
	quoted := make([]string, len(sites))
	for i, site := range sites {
		quoted[i] = strconv.Quote(site)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// withSwarmSecrets replaces the keys of a site's secrets by their names in the swarm.
func withSwarmSecrets(l *load, site sitespec.Site, report func(error, ...string)) sitespec.Site {
	for _, use := range [][2]string{{"auth", site.Auth}, {"cert", site.Cert}, {"key", site.Key}} {
		if _, there := l.project.Secrets[use[1]]; !there && use[1] != "" {
			report(fmt.Errorf("secret %s is not defined: add it to the top-level secrets", use[1]),
				use[0])
		}
	}
	for _, s := range l.stack.Secrets {
		if s.Key == site.Auth && len(s.Spec.Data) > 0 {
			if _, err := sitespec.ParseUsers(s.Spec.Data); err != nil {
				report(fmt.Errorf("secret %s: %w", s.Key, err), "auth")
			}
		}
	}
	return site.WithSecrets(func(key string) string {
		return l.objectName(key, types.FileObjectConfig(l.project.Secrets[key]))
	})
}
