package validate

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// habits are the values of state.LabelHabits.
var habits = []state.Habit{state.HabitNames, state.HabitSlowStart, state.HabitPeers, state.HabitBinds}

func isUnknownHabit(h state.Habit) bool { return !slices.Contains(habits, h) }

// validateOwnLabels checks the labels that have a meaning in meshswarm. Others with its prefix are rejected, because a
// misspelt label would silently have no effect.
func validateOwnLabels(s *swarm.ServiceSpec) error {
	for k, value := range s.Labels {
		switch {
		case k == state.LabelKeepUnnamed, k == state.LabelSharedBinds, k == state.LabelProbe,
			k == state.LabelVolumeBackup:
			if value != "true" && value != "false" {
				return apierr.Invalid(`invalid label %s=%q: must be "true" or "false"`, k, value)
			}
		case k == state.LabelUnnamedGeneration:
			if _, err := strconv.ParseUint(value, 10, 64); err != nil {
				return apierr.Invalid("invalid label %s=%q: must be a number", k, value)
			}
		case k == state.LabelHabits:
			if slices.ContainsFunc(state.Habits(s.Labels), isUnknownHabit) {
				return apierr.Invalid("invalid label %s=%q: must be empty, or list some of %s, with commas", k, value,
					habits)
			}
		case k == state.LabelBesidePaths, k == state.LabelProjectBinds, strings.HasPrefix(k, state.LabelMountBackup):
			if err := validatePathLabel(s.Labels, k); err != nil {
				return err
			}
		case !strings.HasPrefix(k, state.LabelPrefix), slices.Contains(state.TaskLabels, k):
		case slices.Contains(scheduleLabels, k):
		case slices.Contains(state.CopyLabels(), k):
			if err := validateCopies(s); err != nil {
				return err
			}
		case k == state.LabelVolumePlacement:
			if err := validateVolumePlacement(s); err != nil {
				return err
			}
		case strings.HasPrefix(k, volumeLabels) && k != state.LabelVolumeWait:
			others := append(state.CopyLabels(), state.LabelSharedBinds, state.LabelVolumePlacement,
				state.LabelVolumeBackup, state.LabelMountBackup+"TARGET")
			return apierr.Invalid("unknown label %s: for volumes there are %s, %s", k, state.LabelVolumeWait,
				strings.ReplaceAll(strings.Join(others, ", "), volumeLabels, "."))
		case k == state.LabelUpdateSnapshot, k == state.LabelUpdateTimeout, k == state.LabelUpdateOrder:
			if err := validateUpdateLabel(k, value); err != nil {
				return err
			}
		case k == state.LabelWeb:
			if err := validateSites(s); err != nil {
				return err
			}
		case k == egress.Label:
			if _, err := egress.Parse(value); err != nil {
				return apierr.Invalid("invalid label %s: %w", k, err)
			}
		case k == state.LabelRebalance:
			if value != state.RebalanceAuto && value != "off" {
				return apierr.Invalid(`invalid label %s=%q: must be "auto" or "off"`, k, value)
			}
			if value == state.RebalanceAuto && s.Mode.Replicated == nil {
				return apierr.Invalid("invalid label %s=%q: only replicated services can be rebalanced", k, value)
			}
		case k == state.LabelVolumeWait:
			if d, err := time.ParseDuration(value); err != nil || d < 0 {
				return apierr.Invalid("invalid label %s=%q: must be a duration such as 10m, or 0s for a service "+
					"whose volumes hold no data that matters", k, value)
			}
		case strings.HasPrefix(k, state.LabelPublish):
			if _, err := state.ParsePublishAt(value); err != nil {
				return apierr.Invalid("invalid label %s=%q: %w", k, value, err)
			}
		default:
			known := slices.Concat(state.TaskLabels, scheduleLabels,
				[]string{state.LabelRebalance, state.LabelUpdateOrder, state.LabelProbe, state.LabelUpdateTimeout,
					state.LabelUpdateSnapshot, state.LabelWeb, egress.Label, volumeLabels + "*"})
			return apierr.Invalid("unknown label %s: of those that start with %q there are %s and %sPORT/PROTOCOL",
				k, state.LabelPrefix, strings.Join(known, ", "), state.LabelPublish)
		}
	}
	return nil
}

// validatePathLabel checks a label that has paths in its key or its value.
func validatePathLabel(labels map[string]string, key string) error {
	var isList bool
	switch key {
	case state.LabelBesidePaths:
		_, isList = state.BesidePaths(labels)
	case state.LabelProjectBinds:
		isList = state.ProjectBinds(labels) != nil
	default:
		return validateMountBackup(key, labels[key])
	}

	if !isList {
		return apierr.Invalid(`invalid label %s=%q: must list absolute paths, such as ["/srv/conf"]`, key, labels[key])
	}
	return nil
}

// validateUpdateLabel checks one of the labels that say how a service is updated.
func validateUpdateLabel(k, value string) error {
	switch k {
	case state.LabelUpdateSnapshot:
		if value != state.SnapshotOptional {
			return apierr.Invalid("invalid label %s=%q: must be %q", k, value, state.SnapshotOptional)
		}
	case state.LabelUpdateTimeout:
		if d, err := time.ParseDuration(value); err != nil || d < state.MinUpdateTimeout {
			return apierr.Invalid("invalid label %s=%q: must be a duration of at least %s, such as 10m",
				k, value, state.MinUpdateTimeout)
		}
	case state.LabelUpdateOrder:
		if value != state.OrderAuto {
			return apierr.Invalid(`invalid label %s=%q: must be "auto"; --update-order sets the others`, k, value)
		}
	}
	return nil
}

// validateTaskLabels checks state.TaskLabels, which may be on the service or on its container.
func validateTaskLabels(s *swarm.ServiceSpec) error {
	own, all := s.TaskTemplate.ContainerSpec.Labels, state.TaskSpecOf(s).ContainerSpec.Labels
	for _, key := range state.TaskLabels {
		if value, ok := own[key]; ok && value != all[key] {
			return apierr.Invalid("label %s is %q on the service and %q on its container: keep one of them", key,
				all[key], value)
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
