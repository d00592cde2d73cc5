package state

import (
	"path"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/caches"
)

// unnamedKind returns the kind of the service's unnamed volume at one of a node's paths, or "" if it has no data there.
func unnamedKind(spec *swarm.ServiceSpec, p DataPath) DataKind {
	isCache := caches.IsTempDir(p.Path)
	isDropped := p.Kind == PathDropped && p.Service == spec.Name

	switch {
	case isDropped && !isCache && !IsBuildCache(spec.TaskTemplate.ContainerSpec, p.Path):
		return DataDropped
	case p.Unused || !p.KeptFor(spec):
		return ""
	case isCache:
		return DataCache
	}
	return DataUnnamed
}

// IsBuildCache reports whether a path in a container is a usual directory of dependencies or builds in a mounted
// project, such as /app/node_modules. If the image has files there, each task gets them in a new unnamed volume. A
// directory inside, such as /app/dist/uploads, does not count: it was mounted for its own sake.
func IsBuildCache(c *swarm.ContainerSpec, at string) bool {
	return caches.IsBuildDir(path.Base(at)) && IsBelowProject(c, at)
}
