package control

import (
	"fmt"
	"slices"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// checkDefaultHost refuses the site option "default" on a second host. It ignores the other services of the same stack,
// because a deploy may move the option between them in any order; the command checks the final state instead.
func checkDefaultHost(v state.View, s *state.Service, sites []sitespec.Site) error {
	i := slices.IndexFunc(sites, func(site sitespec.Site) bool { return site.Default })
	if i < 0 {
		return nil
	}
	claims := map[*state.Service][]sitespec.Site{s: sites}
	stack := s.Spec.Labels[state.LabelStack]
	for _, other := range v.Services() {
		if other.ID != s.ID && (stack == "" || other.Spec.Labels[state.LabelStack] != stack) {
			claims[other] = claimedSites(other)
		}
	}
	for service, claimed := range claims {
		for _, site := range claimed {
			if site.Default && site.Host != sites[i].Host {
				err := apierr.Conflict("site %s cannot have the option default, because site %s of service %s has "+
					"it: only one host can be the default", sites[i].Route(), site.Route(), service.Spec.Name)
				return &sitespec.SiteError{Route: sites[i].Route(), Option: "default", Err: err}
			}
		}
	}
	return nil
}

// keyWarnings warns, when the swarm gets its first HTTPS site, if only one of several nodes has the TLS keys.
func keyWarnings(v state.View, s *state.Service) []string {
	secure := func(s *state.Service) bool {
		return slices.ContainsFunc(s.Sites(), func(site sitespec.Site) bool { return !site.HTTP })
	}
	if !secure(s) || slices.ContainsFunc(v.Services(), secure) {
		return nil
	}
	holders := slices.DeleteFunc(slices.Clone(v.Nodes()), func(n *state.Node) bool { return !n.HoldsKeys() })
	if len(holders) != 1 ||
		!slices.ContainsFunc(v.Nodes(), func(n *state.Node) bool { return n.Answers() && !n.HoldsKeys() }) {
		return nil
	}
	return []string{fmt.Sprintf("only %s has the sites' TLS keys, so HTTPS depends on it. Share them with a trusted "+
		"worker:\n    meshswarm node update --label-add %s=true NODE", holders[0].Name(), state.LabelWebKeys)}
}
