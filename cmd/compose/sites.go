package compose

import (
	"errors"
	"fmt"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshswarm/meshswarm/raft/state"
)

// webKey is the key of a service with its sites: one as for --web, or a list of them.
const webKey = "x-web"

// addSites sets the label with a service's sites. Of two with one route the later one counts, as an override needs.
func addSites(l *load, name string, s *types.ServiceConfig, labels map[string]string) {
	value := s.Extensions[webKey]
	if value == nil {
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
