package validate

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// Egress refuses an egress list that would have no effect.
func Egress(s *swarm.ServiceSpec) error {
	if c := s.TaskTemplate.ContainerSpec; c != nil && c.Labels[egress.Label] != "" {
		return apierr.Invalid("label %s has no effect on a container: write x-egress, or label the service",
			egress.Label)
	}
	if own := state.UnfilteredNetwork(&s.TaskTemplate); own != "" && s.Labels[egress.Label] != "" {
		return apierr.Invalid("an egress list cannot be enforced in the network %q of each node: attach the service "+
			"to a network of the swarm, or remove the list", own)
	}
	return nil
}
