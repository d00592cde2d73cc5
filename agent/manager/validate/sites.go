package validate

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// validateSites checks state.LabelWeb.
func validateSites(s *swarm.ServiceSpec) error {
	if _, isSet := s.Labels[state.LabelWeb]; !isSet {
		return nil
	}

	sites, err := sitespec.ParseSites(s.Labels[state.LabelWeb])
	switch own := state.OwnNetworkOf(&s.TaskTemplate); {
	case err != nil:
		return apierr.Invalid("invalid label %s: %w", state.LabelWeb, err)
	case len(sites) == 0:
		return apierr.Invalid("label %s is empty: write HOST[/PATH]:PORT, or leave it out", state.LabelWeb)
	case own != "":
		err = apierr.Invalid("site %s: the service is in the network %q of its nodes, where the swarm's requests "+
			"cannot reach it: leave out that network", sites[0].Route(), own)
		return &sitespec.SiteError{Route: sites[0].Route(), Err: err}
	}
	return nil
}
