package api

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// spreadKeys are the prefixes of what replicas can be spread over. The name of a label follows.
var spreadKeys = []string{"node.labels.", "engine.labels."}

func validatePlacement(s *swarm.ServiceSpec) error {
	p := s.TaskTemplate.Placement
	if p == nil {
		return nil
	}
	switch {
	case p.MaxReplicas > 0 && state.ModeOf(s.Mode).PerNode():
		return invalid("replicas-max-per-node can only be used with replicated or replicated-job mode")
	case int64(p.MaxReplicas) < 0:
		return invalid("replicas-max-per-node must not be negative")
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
		if over := pref.Spread.SpreadDescriptor; !spreadKey(over) {
			warnings = append(
				warnings,
				fmt.Sprintf("placement preference spread=%s has no effect: replicas are spread over all nodes "+
					"anyway (node.labels.NAME and engine.labels.NAME make groups of them)", over),
			)
		}
	}
	return warnings
}

func spreadKey(descriptor string) bool {
	for _, key := range spreadKeys {
		if len(descriptor) > len(key) && strings.EqualFold(descriptor[:len(key)], key) {
			return true
		}
	}
	return false
}

// placementConstraints rejects constraints that the scheduler cannot parse. For those that no node can satisfy it
// returns a warning.
func (b *Backend) placementConstraints(s *swarm.ServiceSpec) (warning string, err error) {
	p := s.TaskTemplate.Placement
	switch {
	case p == nil || len(p.Constraints) == 0:
		return "", nil
	case b.checkConstraints == nil:
		return "", notSupported("service %s: placement by constraints (--constraint)%s", s.Name, notYet)
	}
	var never interface{ Unsatisfiable() }
	if err := b.checkConstraints(p.Constraints); errors.As(err, &never) {
		return err.Error(), nil
	} else if err != nil {
		return "", invalid("%w", err)
	}
	return "", nil
}

// checkNewConstraints rejects an update to constraints that no node can satisfy: it would stop tasks for nothing. A new
// service has none to lose.
func (b *Backend) checkNewConstraints(s, old *state.Service) error {
	if old == nil {
		return nil
	}
	had, _ := b.placementConstraints(&old.Spec)
	if has, _ := b.placementConstraints(&s.Spec); has != "" && had == "" {
		return invalid("%s", has)
	}
	return nil
}

// specWarnings returns what is accepted in a valid spec, as by Docker, but is probably a mistake.
func (b *Backend) specWarnings(s *swarm.ServiceSpec) []string {
	never, _ := b.placementConstraints(s)
	return slices.Concat(warnings(never), skippedPreferences(s), upwardTargets(s))
}
