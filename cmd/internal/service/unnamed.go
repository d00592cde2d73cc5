package service

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// keepUnnamed lets a new service keep its unnamed volumes from task to task, as in a stack. The user's own label takes
// precedence, and a job is meant to start empty.
func keepUnnamed(spec *swarm.ServiceSpec) {
	_, given := spec.Labels[state.LabelKeepUnnamed]
	if given || state.ModeOf(spec.Mode).Job() {
		return
	}

	if spec.Labels == nil {
		spec.Labels = map[string]string{}
	}
	spec.Labels[state.LabelKeepUnnamed] = "true"
	if spec.Labels[state.LabelUnnamedGeneration] == "" {
		spec.Labels[state.LabelUnnamedGeneration] = state.FirstGeneration
	}
}
