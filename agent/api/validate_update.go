package api

import (
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// validateUpdates checks a service's update and rollback configs.
func validateUpdates(s *swarm.ServiceSpec) error {
	if state.ModeOf(s.Mode).Job() {
		switch {
		case s.UpdateConfig != nil:
			return invalid("Jobs may not have an update config")
		case s.RollbackConfig != nil:
			return invalid("Jobs may not have a rollback config")
		}
		return nil
	}
	if r := s.RollbackConfig; r != nil && r.FailureAction == swarm.UpdateFailureActionRollback {
		return invalid("RollbackConfig: a rollback that fails cannot be rolled back: use failure action %s or %s",
			swarm.UpdateFailureActionPause, swarm.UpdateFailureActionContinue)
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
		return invalid("unrecognized update failure action %s", u.FailureAction)
	}
	switch u.Order {
	case "", swarm.UpdateOrderStopFirst, swarm.UpdateOrderStartFirst:
	default:
		return invalid("unrecognized update order %s", u.Order)
	}
	switch {
	case int64(u.Parallelism) < 0:
		return invalid("TaskSpec: %s-parallelism cannot be negative", what)
	case u.Delay < 0:
		return invalid("TaskSpec: %s-delay cannot be negative", what)
	case u.Monitor < 0:
		return invalid("TaskSpec: %s-monitor cannot be negative", what)
	case u.MaxFailureRatio < 0 || u.MaxFailureRatio > 1:
		return invalid("TaskSpec: %s-maxfailureratio cannot be less than 0 or bigger than 1", what)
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
			return invalid("%s order start-first cannot work for a global service that publishes port %d in host "+
				"mode: a node's old task holds the port until the new one runs; use stop-first", what, p.PublishedPort)
		}
	}
	return nil
}

// validateOwnLabels checks the labels that have a meaning in meshswarm. Others with its prefix are rejected, because a
// misspelt label would silently have no effect.
func validateOwnLabels(s *swarm.ServiceSpec) error {
	for k, value := range s.Labels {
		switch {
		case !strings.HasPrefix(k, state.LabelPrefix), slices.Contains(state.TaskLabels, k):
		case k == state.LabelUpdateTimeout:
			if d, err := time.ParseDuration(value); err != nil || d < state.MinUpdateTimeout {
				return invalid("invalid label %s=%q: must be a duration of at least %s, such as 10m",
					k, value, state.MinUpdateTimeout)
			}
		case k == state.LabelRebalance:
			if value != state.RebalanceAuto && value != "off" {
				return invalid(`invalid label %s=%q: must be "auto" or "off"`, k, value)
			}
			if value == state.RebalanceAuto && s.Mode.Replicated == nil {
				return invalid("invalid label %s=%q: only replicated services can be rebalanced", k, value)
			}
		case k == state.LabelVolumeWait:
			if d, err := time.ParseDuration(value); err != nil || d < 0 {
				return invalid("invalid label %s=%q: must be a duration such as 10m, or 0s for a service whose "+
					"volumes hold nothing of worth", k, value)
			}
		case strings.HasPrefix(k, state.LabelPublish):
			if _, err := state.ParsePublishAt(value); err != nil {
				return invalid("invalid label %s=%q: %w", k, value, err)
			}
		default:
			return invalid("unknown label %s: of those that start with %q there are %s, %s, %s, %s, %s and "+
				"%sPORT/PROTOCOL", k, state.LabelPrefix, state.LabelOwner, state.LabelRuntime, state.LabelRebalance,
				state.LabelUpdateTimeout, state.LabelVolumeWait, state.LabelPublish)
		}
	}
	return nil
}
