package validate

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/dbimage"
)

// HasVolumesToCopy reports whether a service has volumes that can be replicated.
func HasVolumesToCopy(spec *swarm.ServiceSpec) bool {
	return len(state.LocalVolumes(spec.TaskTemplate.ContainerSpec)) > 0 || hasDataInUnnamed(spec)
}

// hasDataInUnnamed reports whether a service without a named volume probably has its data in unnamed volumes that it
// keeps. That is not so if it writes to storage which is never copied, unless that is beside a database's own files.
func hasDataInUnnamed(spec *swarm.ServiceSpec) bool {
	c := spec.TaskTemplate.ContainerSpec
	if c == nil || !state.KeepsUnnamed(spec.Labels) {
		return false
	}

	mayHaveTheData := func(d state.Data) bool {
		return !d.ReadOnly && (!dbimage.IsServer(c.Image) || dbimage.KeepsFilesAt(c.Image, d.Target))
	}
	return !slices.ContainsFunc(state.DataOf(spec, nil), mayHaveTheData)
}
