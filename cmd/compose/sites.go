package compose

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshswarm/meshswarm/raft/state"
)

// webKey is the key of a service with its sites: one as for --web, or a list of them.
const webKey = "x-web"

// addSites sets the label with a service's sites. Of two with one route the later one counts, as an override needs.
func addSites(l *load, name string, s *types.ServiceConfig, labels map[string]string) {
	value := s.Extensions[webKey]
	if value == nil {
		noteSiteLabels(l, name, s, labels)
		return
	}
	list, ok := value.([]any)
	if !ok {
		list = []any{value}
	}
	var sites []state.Site
	for _, item := range list {
		site, err := parseSite(l, item)
		if _, both := labels[state.LabelWeb]; both {
			err = fmt.Errorf("deploy.labels has %s, too: keep one of them", state.LabelWeb)
		}
		if err != nil {
			l.errorAt([]string{"services", name, webKey}, "service %s: %s: %w", name, webKey, err)
			return
		}
		sites = state.MergeSites(sites, site)
	}
	if len(sites) > 0 {
		labels[state.LabelWeb] = state.FormatSites(sites)
	}
}

// noteSiteLabels points out a site in the labels of the container, where it has no effect.
func noteSiteLabels(l *load, name string, s *types.ServiceConfig, labels map[string]string) {
	if value := s.Labels[state.LabelWeb]; value != "" && labels[state.LabelWeb] == "" {
		l.noteAt([]string{"services", name, "labels"}, "service %s: the label %s makes no site under labels, which "+
			"are the container's: write `%s: %s`", name, state.LabelWeb, webKey, siteList(strings.Fields(value)))
	}
	all := map[string]string{}
	maps.Copy(all, s.Labels)
	maps.Copy(all, labels)
	if sites := proxySites(all, s); len(sites) > 0 && labels[state.LabelWeb] == "" {
		l.noteAt([]string{"services", name}, "service %s has labels for a proxy, which the swarm's sites do not read; "+
			"to do without the proxy, write `%s: %s`", name, webKey, siteList(sites))
	}
}

func siteList(sites []string) string {
	if len(sites) == 1 {
		return sites[0]
	}
	return `["` + strings.Join(sites, `", "`) + `"]`
}

var (
	traefikRule = regexp.MustCompile(`^traefik\.http\.routers\.[^.]+\.rule$`)
	traefikPort = regexp.MustCompile(`^traefik\.http\.services\.[^.]+\.loadbalancer\.server\.port$`)
	traefikHost = regexp.MustCompile("Host\\([`\"]([^`\"]+)")
	traefikPath = regexp.MustCompile("PathPrefix\\([`\"](/[^`\"]*)")
	caddySite   = regexp.MustCompile(`^caddy(_\d+)?$`)
	caddyPort   = regexp.MustCompile(`upstreams(?: https?)? (\d+)`)
)

// proxySites returns the sites that the labels of Traefik or caddy-docker-proxy describe.
func proxySites(labels map[string]string, s *types.ServiceConfig) (sites []string) {
	port, keys := "PORT", slices.Sorted(maps.Keys(labels))
	if len(s.Expose) == 1 {
		port, _, _ = strings.Cut(s.Expose[0], "/")
	}
	var routes []string
	for _, key := range keys {
		switch value := labels[key]; {
		case traefikPort.MatchString(key):
			port = value
		case strings.HasPrefix(key, "caddy") && caddyPort.MatchString(value):
			port = caddyPort.FindStringSubmatch(value)[1]
		case caddySite.MatchString(key):
			routes = append(routes, strings.Fields(strings.ReplaceAll(value, ",", " "))...)
		case traefikRule.MatchString(key):
			path := ""
			if m := traefikPath.FindStringSubmatch(value); m != nil {
				path = m[1]
			}
			for _, m := range traefikHost.FindAllStringSubmatch(value, -1) {
				routes = append(routes, m[1]+path)
			}
		}
	}
	for _, route := range routes {
		if host, path, err := state.ParseRoute(route); err == nil && !slices.Contains(sites, host+path+":"+port) {
			sites = append(sites, host+path+":"+port)
		}
	}
	return sites
}

// parseSite reads a site, and replaces the keys of its secrets by their names in the swarm.
func parseSite(l *load, item any) (state.Site, error) {
	text, ok := item.(string)
	if !ok {
		return state.Site{}, errors.New("write HOST[/PATH]:PORT without a space, or a list of these")
	}
	site, err := state.ParseSite(text)
	if err != nil {
		return site, err
	}
	for _, key := range site.Secrets() {
		if _, there := l.project.Secrets[key]; !there {
			return site, fmt.Errorf("secret %s is not in the files: write it under secrets, at the top level", key)
		}
	}
	for _, s := range l.stack.Secrets {
		if s.Key == site.Auth && len(s.Spec.Data) > 0 {
			if _, err := state.ParseUsers(s.Spec.Data); err != nil {
				return site, fmt.Errorf("secret %s: %w", s.Key, err)
			}
		}
	}
	return site.WithSecrets(func(key string) string {
		return l.objectName(key, types.FileObjectConfig(l.project.Secrets[key]))
	}), nil
}
