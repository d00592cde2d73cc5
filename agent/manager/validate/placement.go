package validate

import (
	"errors"
	"fmt"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/sched/constraint"
	"github.com/meshswarm/meshswarm/state"
)

func validatePlacement(s *swarm.ServiceSpec) error {
	p := s.TaskTemplate.Placement
	if p == nil {
		return nil
	}
	switch {
	case p.MaxReplicas > 0 && state.ModeOf(s.Mode).PerNode():
		return apierr.Invalid("replicas-max-per-node can only be used with replicated or replicated-job mode")
	case int64(p.MaxReplicas) < 0:
		return apierr.Invalid("replicas-max-per-node must not be negative")
	}
	return nil
}

// skippedPreferences returns warnings about placement preferences that the scheduler ignores, as Swarm does. They are
// accepted because specs that work elsewhere have them.
func skippedPreferences(s *swarm.ServiceSpec) (warnings []string) {
	if s.TaskTemplate.Placement == nil {
		return nil
	}
	for _, pref := range s.TaskTemplate.Placement.Preferences {
		if sched.CheckPreferences([]swarm.PlacementPreference{pref}) != nil {
			warnings = append(warnings, fmt.Sprintf("placement preference spread=%s has no effect: replicas are "+
				"spread over all nodes anyway (node.labels.NAME and engine.labels.NAME make groups of them)",
				pref.Spread.SpreadDescriptor))
		}
	}
	return warnings
}

// placementConstraints rejects constraints that the scheduler cannot parse. For those that no node can satisfy it
// returns a warning.
func placementConstraints(s *swarm.ServiceSpec) (warning string, err error) {
	p := s.TaskTemplate.Placement
	if p == nil {
		return "", nil
	}
	var never interface{ Unsatisfiable() }
	if err := constraint.Check(p.Constraints); errors.As(err, &never) {
		return err.Error(), nil
	} else if err != nil {
		return "", apierr.Invalid("%w", err)
	}
	return "", nil
}

// checkNewConstraints rejects an update to constraints that no node can satisfy: it would stop tasks for nothing. A new
// service has none to lose.
func checkNewConstraints(s, old *state.Service) error {
	if old == nil {
		return nil
	}
	had, _ := placementConstraints(&old.Spec)
	if has, _ := placementConstraints(&s.Spec); has != "" && had == "" {
		return apierr.Invalid("%s", has)
	}
	return nil
}

// Warnings returns what is accepted in a valid spec, as by Docker, but is probably a mistake.
func Warnings(s *swarm.ServiceSpec) []string {
	all := skippedPreferences(s)
	if never, _ := placementConstraints(s); never != "" {
		return append([]string{never}, all...)
	}
	return all
}
