package validate

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
)

// validateUpdates checks a service's update and rollback configs.
func validateUpdates(s *swarm.ServiceSpec) error {
	if state.ModeOf(s.Mode).Job() {
		switch {
		case s.UpdateConfig != nil:
			return apierr.Invalid("Jobs may not have an update config")
		case s.RollbackConfig != nil:
			return apierr.Invalid("Jobs may not have a rollback config")
		}
		return nil
	}
	if r := s.RollbackConfig; r != nil && r.FailureAction == swarm.UpdateFailureActionRollback {
		return apierr.Invalid("RollbackConfig: a rollback that fails cannot be rolled back: use failure action %s or "+
			"%s", swarm.UpdateFailureActionPause, swarm.UpdateFailureActionContinue)
	}
	if err := validateUpdate(s, s.UpdateConfig, "update"); err != nil {
		return err
	}
	return validateUpdate(s, s.RollbackConfig, "rollback")
}

func validateUpdate(s *swarm.ServiceSpec, u *swarm.UpdateConfig, what string) error {
	if u == nil {
		return nil
	}
	switch u.FailureAction {
	case "", swarm.UpdateFailureActionPause, swarm.UpdateFailureActionContinue, swarm.UpdateFailureActionRollback:
	default:
		return apierr.Invalid("unrecognized update failure action %s", u.FailureAction)
	}
	switch u.Order {
	case "", swarm.UpdateOrderStopFirst, swarm.UpdateOrderStartFirst:
	default:
		return apierr.Invalid("unrecognized update order %s", u.Order)
	}
	switch {
	case int64(u.Parallelism) < 0:
		return apierr.Invalid("TaskSpec: %s-parallelism cannot be negative", what)
	case u.Delay < 0:
		return apierr.Invalid("TaskSpec: %s-delay cannot be negative", what)
	case u.Monitor < 0:
		return apierr.Invalid("TaskSpec: %s-monitor cannot be negative", what)
	case u.MaxFailureRatio < 0 || u.MaxFailureRatio > 1:
		return apierr.Invalid("TaskSpec: %s-maxfailureratio cannot be less than 0 or bigger than 1", what)
	case u.Order == swarm.UpdateOrderStartFirst && state.ModeOf(s.Mode).PerNode():
		return checkStartFirst(s.EndpointSpec, what)
	}
	return nil
}

// checkStartFirst rejects start-first for a service with a host-mode port and a task on each node: the new task would
// wait for the port, and the old one keeps it until the new one runs.
func checkStartFirst(e *swarm.EndpointSpec, what string) error {
	if e == nil {
		return nil
	}
	for _, p := range e.Ports {
		if !state.Ingress(p) {
			return apierr.Invalid("%s order start-first cannot work for a global service that publishes port %d in "+
				"host mode: a node's old task holds the port until the new one runs; use stop-first", what,
				p.PublishedPort)
		}
	}
	return nil
}
