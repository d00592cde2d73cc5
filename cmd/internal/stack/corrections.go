package stack

import (
	"maps"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/deploy"
	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/raft/state"
)

// This file has the keys of Compose that earlier versions ignored, and that must not restart what they have deployed.

// addComposeKeys gives a service its aliases and compose.Corrections. old is the spec of an existing service, or nil.
// An existing service gets a correction only when its tasks are replaced anyway.
func (plan *stackPlan) addComposeKeys(s *compose.Service, old *swarm.ServiceSpec) {
	labels := s.Spec.Labels
	if len(s.Aliases) > 0 && labels[state.LabelAliases] == "" && !state.ModeOf(s.Spec.Mode).Job() {
		labels[state.LabelAliases] = strings.Join(s.Aliases, ",")
		if !plan.supports(feature.ComposeNames) {
			plan.note("%sservice %s gets the name %s once all nodes run %s", at(s), s.Key,
				enumerate(s.Aliases), feature.ComposeNames.Release())
		}
	}
	plan.correct(s, old)
	plan.limitSwap(s, old)
}

// limitSwap gives a service its swap settings. A service that an earlier version has deployed without them gets them
// only when its tasks are replaced anyway.
func (plan *stackPlan) limitSwap(s *compose.Service, old *swarm.ServiceSpec) {
	const note = "%sservice %s gets its memswap_limit or mem_swappiness %s"
	switch {
	case len(s.Corrections.Labels) == 0:
	case !plan.supports(feature.Swap):
		plan.note(note, at(s), s.Key, "from a deploy after all nodes run "+feature.Swap.Release())
	case old != nil && !state.HabitNames.In(old.Labels) && !plan.replacesTasks(s, old):
		plan.note(note, at(s), s.Key, "when a deploy next replaces its tasks")
	default:
		maps.Copy(s.Spec.Labels, s.Corrections.Labels)
	}
}

// replacesTasks reports whether a service's spec, as it is so far, would replace the tasks of the spec old.
func (plan *stackPlan) replacesTasks(s *compose.Service, old *swarm.ServiceSpec) bool {
	return deploy.ReplacesTasks(plan.have.withNames(*old), deploy.NextSpec(plan.have.withNames(s.Spec), old, nil))
}

// correct applies a service's corrections, unless they alone would replace its tasks.
func (plan *stackPlan) correct(s *compose.Service, old *swarm.ServiceSpec) {
	changesCommand := s.Corrections.NoEntrypoint || len(s.Corrections.Executable) > 0
	if !changesCommand && !s.Corrections.LargeShm {
		return
	}
	if old != nil && !plan.replacesTasks(s, old) {
		what := "large /dev/shm"
		if changesCommand {
			what = "empty entrypoint or executable files"
		}
		plan.note("%sservice %s gets its %s when a deploy next replaces its tasks", at(s), s.Key, what)
		return
	}
	s.Corrections.Apply(s.Spec.TaskTemplate.ContainerSpec)
}
