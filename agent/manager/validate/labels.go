package validate

import (
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/label"
)

// volumeLabels is the prefix of the labels about a service's volumes.
const volumeLabels = state.LabelPrefix + "volumes."

// validateOwnLabels checks the labels that have a meaning in meshswarm. Others with its prefix are rejected, because a
// misspelt label would silently have no effect.
func validateOwnLabels(s *swarm.ServiceSpec) error {
	for key := range s.Labels {
		if strings.HasPrefix(key, state.LabelPrefix) && !state.Labels.Of(key).IsOn(label.Service) {
			return unknownLabel(key)
		}
	}

	// validateTaskLabels checks the others, together with those of the container.
	withheld := state.Labels.Pick(s.Labels, func(r *label.Row) bool { return r.Containers == label.Withheld })
	if err := state.Labels.Check(label.Service, withheld); err != nil {
		return apierr.Invalid("invalid label %w", err)
	}

	for _, validate := range []func(*swarm.ServiceSpec) error{
		Copies, validateVolumePlacement, validateSites, validateRebalance, validateSleep,
	} {
		if err := validate(s); err != nil {
			return err
		}
	}
	return nil
}

// unknownLabel returns the refusal of a label, with the labels that the user may have meant.
func unknownLabel(key string) error {
	var all, ofVolumes []string
	for _, row := range state.Labels {
		switch {
		case !row.IsOn(label.Service) || !strings.HasPrefix(row.Key, state.LabelPrefix):
		case !strings.HasPrefix(row.Key, volumeLabels):
			all = append(all, row.Name())
		case ofVolumes == nil:
			all = append(all, volumeLabels+"*")
			ofVolumes = append(ofVolumes, row.Name())
		default:
			ofVolumes = append(ofVolumes, "."+strings.TrimPrefix(row.Name(), volumeLabels))
		}
	}

	if strings.HasPrefix(key, volumeLabels) {
		return apierr.Invalid("unknown label %s: for volumes there are %s", key, strings.Join(ofVolumes, ", "))
	}
	last := len(all) - 1
	return apierr.Invalid("unknown label %s: of those that start with %q there are %s and %s", key, state.LabelPrefix,
		strings.Join(all[:last], ", "), all[last])
}

func validateRebalance(s *swarm.ServiceSpec) error {
	if s.Labels[state.LabelRebalance] == state.RebalanceAuto && s.Mode.Replicated == nil {
		return apierr.Invalid("invalid label %s=%q: only replicated services can be rebalanced", state.LabelRebalance,
			state.RebalanceAuto)
	}
	return nil
}

func validateSleep(s *swarm.ServiceSpec) error {
	if why := state.WhyNoSleep(s); why != "" && s.Labels[state.LabelSleep] != "" {
		return apierr.Invalid("service %s cannot sleep, because it has %s: change that, or remove the label %s", s.Name,
			why, state.LabelSleep)
	}
	return nil
}

// validateTaskLabels checks the labels that may be on the service or on its container.
func validateTaskLabels(s *swarm.ServiceSpec) error {
	own, all := s.TaskTemplate.ContainerSpec.Labels, state.TaskSpecOf(s).ContainerSpec.Labels
	for _, key := range slices.Sorted(maps.Keys(own)) {
		if own[key] != all[key] {
			return apierr.Invalid("label %s is %q on the service and %q on its container: keep one of them", key,
				all[key], own[key])
		}
	}
	if err := state.CheckTaskLabels(all); err != nil {
		return apierr.Invalid("invalid label %w", err)
	}
	r := s.TaskTemplate.Resources
	limitsMemory := r != nil && r.Limits != nil && r.Limits.MemoryBytes != 0
	if all[state.LabelSwap] != "" && !limitsMemory {
		return apierr.Invalid("a swap limit (SwapBytes, label %s) needs a memory limit: set one, or remove the label",
			state.LabelSwap)
	}
	return validateSecretEnv(s)
}

// ContainerRuntime refuses state.LabelRuntime on a container that is no task, where nothing would honour it.
func ContainerRuntime(r *container.CreateRequest) error {
	hasLabel := r.Config != nil && r.Labels[state.LabelRuntime] != ""
	runsInGVisor := r.HostConfig != nil && r.HostConfig.Runtime == "runsc"
	if !hasLabel || runsInGVisor {
		return nil
	}
	return apierr.Invalid("label %s is for services: a container gets gVisor with --runtime runsc", state.LabelRuntime)
}
