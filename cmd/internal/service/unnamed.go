package service

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/dbimage"
)

// keepUnnamed lets a new service keep its unnamed volumes from task to task, as in a stack, if it is a database server
// or asks for copies. The user's own label counts more.
func keepUnnamed(spec *swarm.ServiceSpec) {
	policy, _ := state.ParseCopyPolicy(spec.Labels)
	hasData := policy.Active() || dbimage.IsServer(spec.TaskTemplate.ContainerSpec.Image)
	if _, given := spec.Labels[state.LabelKeepUnnamed]; given || !hasData || state.ModeOf(spec.Mode).Job() {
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
