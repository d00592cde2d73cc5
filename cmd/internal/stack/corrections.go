package stack

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

// This file has the keys of Compose that `docker stack deploy` ignores. They must not restart a service that
// Docker's client has deployed without them. For any other service, they are a change like all others.

// addComposeKeys gives a service its aliases and compose.Corrections. old is the spec of an existing service, or nil.
func (plan *stackPlan) addComposeKeys(s *compose.Service, old *swarm.ServiceSpec) {
	labels := s.Spec.Labels
	if len(s.Aliases) > 0 && labels[state.LabelAliases] == "" && !state.ModeOf(s.Spec.Mode).Job() {
		labels[state.LabelAliases] = strings.Join(s.Aliases, ",")
	}
	plan.correct(s, old)
	plan.limitSwap(s, old)
}

// postponesCorrections reports whether a correction has to wait, because it alone would replace the tasks of a service
// that does not follow Compose's rules yet. old is its spec, or nil.
func (plan *stackPlan) postponesCorrections(s *compose.Service, old *swarm.ServiceSpec) bool {
	return old != nil && !state.HabitNames.In(old.Labels) && !plan.replacesTasks(s, old)
}

// limitSwap gives a service its swap settings, unless they are postponed.
func (plan *stackPlan) limitSwap(s *compose.Service, old *swarm.ServiceSpec) {
	switch {
	case len(s.Corrections.Labels) == 0:
	case plan.postponesCorrections(s, old):
		plan.note("%sservice %s gets its memswap_limit or mem_swappiness when a deploy next replaces its tasks",
			at(s), s.Key)
	default:
		maps.Copy(s.Spec.Labels, s.Corrections.Labels)
	}
}

// replacesTasks reports whether a service's spec, as it is so far, would replace the tasks of the spec old.
func (plan *stackPlan) replacesTasks(s *compose.Service, old *swarm.ServiceSpec) bool {
	return deploy.ReplacesTasks(plan.have.withNames(*old), deploy.NextSpec(plan.have.withNames(s.Spec), old, nil))
}

// correct applies a service's corrections, unless they are postponed. A large /dev/shm that the service does not have
// yet is left to enlargeShm.
func (plan *stackPlan) correct(s *compose.Service, old *swarm.ServiceSpec) {
	c := s.Corrections
	c.LargeShm = false
	changesCommand := c.NoEntrypoint || len(c.Executable) > 0
	if old != nil && hasShm(old) {
		compose.Corrections{LargeShm: s.Corrections.LargeShm}.Apply(s.Spec.TaskTemplate.ContainerSpec)
	}
	if changesCommand && plan.postponesCorrections(s, old) {
		plan.note("%sservice %s gets its empty entrypoint or executable files when a deploy next replaces its tasks",
			at(s), s.Key)
		return
	}
	c.Apply(s.Spec.TaskTemplate.ContainerSpec)
}

// enlargeShm gives a service with `ipc: host` its /dev/shm, unless that is postponed. The rest of its spec has to be
// complete, or what is missing would look like a change.
func (plan *stackPlan) enlargeShm(s *compose.Service) {
	if !s.Corrections.LargeShm || hasShm(&s.Spec) {
		return
	}
	if have, exists := plan.have.services[s.Spec.Name]; exists && plan.postponesCorrections(s, &have.Spec) {
		plan.note("%sservice %s gets its large /dev/shm when a deploy next replaces its tasks", at(s), s.Key)
		return
	}
	compose.Corrections{LargeShm: true}.Apply(s.Spec.TaskTemplate.ContainerSpec)
}

func hasShm(s *swarm.ServiceSpec) bool {
	isShm := func(m mount.Mount) bool { return path.Clean(m.Target) == "/dev/shm" }
	return s.TaskTemplate.ContainerSpec != nil && slices.ContainsFunc(s.TaskTemplate.ContainerSpec.Mounts, isShm)
}
