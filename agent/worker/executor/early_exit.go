package executor

import (
	"context"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// exitedEarly returns the result of Start for a container that has exited with code 0 before it counted as running.
// That is a failure if it had to become healthy: the start scripts of some servers exit with 0 whatever has happened.
// Otherwise Wait reports the end.
func (c *controller) exitedEarly(ctx context.Context, found *container.InspectResponse) error {
	if !owesHealth(&c.task, found) {
		return nil
	}
	if err := c.ended(ctx, found.State); err != nil {
		return err // it was stopped with its machine or engine
	}

	failure := reason.Public("exited with code 0 before its health check had passed; if it is no server, disable " +
		"the check, or restart it only on-failure")
	return failure.As(reason.ExitedEarly).Err()
}

// owesHealth reports whether a task is a server whose container has a health check, and has not passed it. A
// check makes no server: a migration inherits one from its image, or from an anchor in the Compose file.
func owesHealth(t *state.AssignedTask, found *container.InspectResponse) bool {
	if !t.Task.IsReplica() || !restartsAfterSuccess(t.Spec.RestartPolicy) || t.MayFinish() {
		return false
	}

	if h := healthOf(found.State); h != nil {
		passed := func(r *container.HealthcheckResult) bool { return r != nil && r.ExitCode == 0 }
		return h.Status != container.Healthy && !slices.ContainsFunc(h.Log, passed)
	}
	return found.Config != nil && isCheck(found.Config.Healthcheck) // the built-in engine keeps no results
}

func restartsAfterSuccess(p *swarm.RestartPolicy) bool {
	return p == nil || p.Condition == "" || p.Condition == swarm.RestartPolicyConditionAny
}

// isCheck reports whether a configuration, which may be nil, names a command.
func isCheck(h *container.HealthConfig) bool {
	return h != nil && len(h.Test) > 0 && h.Test[0] != "NONE"
}
