package former

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// A volume that stands for a directory of a Compose project is shared by all replicas and services, as the directory
// was. So they all run on its node.

// projectVolumes returns the names of such volumes in a container, which may be nil.
func projectVolumes(c *swarm.ContainerSpec) (names []string) {
	if c == nil {
		return nil
	}
	for _, m := range c.Mounts {
		if state.ProjectPath(m) != "" {
			names = append(names, m.Source)
		}
	}
	return names
}

// projectVolumesOf returns the project volumes that keep the replicas of a revision together. There are none if the
// service says with state.LabelVolumePlacement how its volumes are shared.
func (m *Map) projectVolumesOf(r *Spec) []string {
	if s := m.services[r.ServiceID]; s != nil && s.Spec.Labels[state.LabelVolumePlacement] != "" {
		return nil
	}
	return r.projectVolumes
}

// projectNode returns the node where tasks use one of a revision's project volumes, or else the only one that has it.
func (m *Map) projectNode(r *Spec) []Place {
	for _, name := range m.projectVolumesOf(r) {
		for _, id := range sorted(m.servicesByVolume[name]) {
			if s := m.services[id]; s == nil || s.Mode().PerNode() {
				continue
			}
			for _, t := range m.tasks.Live(id) {
				if n := m.nodes[t.NodeID]; n != nil && m.spec(t) != nil &&
					slices.Contains(m.spec(t).projectVolumes, name) {
					return []Place{{n, name, t.ServiceName}}
				}
			}
		}
		if all := m.nodesWith(name); len(all) == 1 {
			return all
		}
	}
	return nil
}
