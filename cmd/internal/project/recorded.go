package project

import (
	"path"
	"slices"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

// recordBinds labels each service with the project's paths that stay bind mounts, so that the swarm's backup includes
// them. A deployer adds no bind mounts.
func (a *adapter) recordBinds() {
	if a.swarm.ForDeployer {
		return
	}

	for i := range a.Services {
		s := &a.Services[i]
		var sources []string
		for _, m := range state.Binds(s.Spec.TaskTemplate.ContainerSpec) {
			if a.isOwnMount(s.Key, m.Target) {
				sources = append(sources, m.Source)
			}
		}
		state.SetProjectBinds(&s.Spec, sources)
	}
}

// isOwnMount reports whether a service mounts a path of the project at a target, other than one of the user's logins.
func (a *adapter) isOwnMount(service, target string) bool {
	isIt := func(b compose.Bind) bool { return b.Service == service && path.Clean(b.Target) == path.Clean(target) }
	return slices.ContainsFunc(a.places, func(p *place) bool {
		return slices.ContainsFunc(p.binds, isIt) && a.isOwn(p) && !state.IsLogin(p.Source)
	})
}
