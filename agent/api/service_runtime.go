package api

import (
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// runtimeLevel is the level from which on all nodes and leaders honour state.TaskLabels.
const runtimeLevel = 3

// validateTaskLabels checks state.TaskLabels, which may be on the service or on its container.
func validateTaskLabels(s *swarm.ServiceSpec) error {
	own, all := s.TaskTemplate.ContainerSpec.Labels, state.TaskSpecOf(s).ContainerSpec.Labels
	for _, key := range state.TaskLabels {
		if value, ok := own[key]; ok && value != all[key] {
			return invalid("label %s is %q on the service and %q on its container: keep one of them", key, all[key],
				value)
		}
	}
	if err := state.CheckTaskLabels(all); err != nil {
		return invalid("invalid label %w", err)
	}
	return nil
}

// checkTaskLabels refuses state.TaskLabels while a node or a later leader could ignore them.
func checkTaskLabels(v state.View, s *state.Service) error {
	for _, key := range state.TaskLabels {
		if _, ok := state.TaskSpecOf(&s.Spec).ContainerSpec.Labels[key]; ok && v.Level() < runtimeLevel {
			return invalid("label %s: a node of the swarm runs an older meshswarm, which would ignore it: upgrade "+
				"all nodes first (`meshswarm doctor` names them)", key)
		}
	}
	return nil
}

// checkContainerRuntime refuses state.LabelRuntime on a container that is no task, where nothing would honour it.
func checkContainerRuntime(r *container.CreateRequest) error {
	if r.Config == nil || r.Labels[state.LabelRuntime] == "" || r.HostConfig != nil && r.HostConfig.Runtime == "runsc" {
		return nil
	}
	return invalid("label %s is for services: a container gets gVisor with --runtime runsc", state.LabelRuntime)
}

// stopsFirstWarning warns of an update or rollback that asks for start-first, and cannot have it for some tasks.
func stopsFirstWarning(v state.View, s, old *state.Service, rollback bool) []string {
	config, next := s.Spec.UpdateConfig, state.TaskSpecOf(&s.Spec)
	if rollback {
		config = s.Spec.RollbackConfig
	}
	if config == nil || config.Order != swarm.UpdateOrderStartFirst {
		return nil
	}
	stops := slices.ContainsFunc(v.TasksByService(old.ID), func(t *state.Task) bool {
		r, n := v.Revision(t.ServiceID, t.SpecVersion), v.Node(t.NodeID)
		return r != nil && n != nil && !state.Terminal(t.Status.State) &&
			state.StopsFirst(&r.Spec, &next, &n.Description) &&
			!(sameJSON(state.Ordered(r.Spec), state.Ordered(next)) && sameJSON(r.Endpoint, s.Spec.EndpointSpec))
	})
	if !stops {
		return nil
	}
	return warnings("service " + s.Spec.Name + " asks for start-first, but " + state.WhyStopsFirst +
		"; with the native runtime they start first")
}
