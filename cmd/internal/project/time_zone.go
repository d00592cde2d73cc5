package project

import (
	"slices"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/agent/api"
)

// adaptTimeZone fits the mounts of a node's time zone to a deployer, who may read those files but not have nodes
// create them. Where Compose would mount an empty directory, as for /etc/timezone on newer systems, there is no mount.
func (a *adapter) adaptTimeZone() {
	for _, b := range a.Binds {
		mounts := a.container(b).Mounts
		i := slices.IndexFunc(mounts, func(m mount.Mount) bool { return m.Target == b.Target })
		if i < 0 || !api.ReadsTimeZone(mounts[i]) {
			continue
		}
		m := &mounts[i]
		isOptional := m.BindOptions != nil && m.BindOptions.CreateMountpoint
		m.BindOptions = nil
		mayHaveIt := func(n Node) bool {
			found, answered := n.Paths[m.Source]
			return n.admits(&a.Service(b.Service).Spec) && (!answered || found.Exists)
		}
		if isOptional && !slices.ContainsFunc(a.swarm.Nodes, mayHaveIt) {
			a.explain("omit", b.Path, "no node has %s, so it is not mounted", m.Source)
			a.removeMount(b)
		}
	}
}
