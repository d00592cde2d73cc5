package state

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/caches"
)

// unnamedKind returns the kind of the service's unnamed volume at one of a node's paths, or "" if it has no data there.
func unnamedKind(spec *swarm.ServiceSpec, p DataPath) DataKind {
	isCache := caches.IsTempDir(p.Path)

	switch {
	case p.Kind == PathDropped && p.Service == spec.Name && !isCache && !isShield(spec, p.Path):
		return DataDropped
	case p.Unused || !p.KeptFor(spec):
		return ""
	case isCache:
		return DataCache
	}
	return DataUnnamed
}

// isShield reports whether a volume that ends with its task only shields the image's files from a project's mount, as
// in /app/node_modules. A service that keeps its unnamed volumes drops one below such a mount for no other reason.
func isShield(spec *swarm.ServiceSpec, at string) bool {
	return KeepsUnnamed(spec.Labels) && IsBelowProject(spec.TaskTemplate.ContainerSpec, at)
}
