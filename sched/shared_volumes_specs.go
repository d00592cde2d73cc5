package sched

import (
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// SharedVolume is a volume on a node's own disk that several services mount.
type SharedVolume struct {
	Name string // in the engine
	// Together has the names of the services that run on one node because of the volume: none or at least two.
	Together []string
	// Apart has the names of those that may run where the volume is another, empty one, because they are global, have
	// several replicas, or a placement that not all of them have.
	Apart []string
}

// SharedVolumes returns, by name, the volumes that several services of a stack will share. Services whose volumes may
// be empty (state.LabelVolumeWait with 0s) do not count.
func SharedVolumes(specs []swarm.ServiceSpec) []SharedVolume {
	b, revisions := boardOfSpecs(specs)
	users := map[string][]*revisionInfo{}
	for _, r := range revisions {
		for _, name := range r.volumes {
			if slices.Contains(b.data.Mounters(name), r.ServiceID) && b.data.FollowsVolumes(r.data) {
				users[name] = append(users[name], r)
			}
		}
	}
	var out []SharedVolume
	for _, name := range slices.Sorted(maps.Keys(users)) {
		if v := sharedBy(b, name, users[name]); len(v.Together)+len(v.Apart) > 0 {
			out = append(out, v)
		}
	}
	return out
}

// LinkedVolumes returns the value of state.LabelLinkedVolumes for each service of a stack: the shared volumes of the
// services that run on its node, but have no volume in common with it. For most services that is "".
func LinkedVolumes(specs []swarm.ServiceSpec) []string {
	b, revisions := boardOfSpecs(specs)
	labels := make([]string, len(specs))
	for i, r := range revisions {
		linked := set{}
		for _, s := range b.data.Sharers(r.data) {
			if slices.Contains(r.volumes, s.Volume) {
				continue
			}
			for _, name := range state.LocalVolumes(s.Spec.Spec.ContainerSpec) {
				if len(b.data.Mounters(name)) > 1 {
					linked[name] = struct{}{}
				}
			}
		}
		labels[i] = strings.Join(sorted(linked), ",")
	}
	return labels
}

// sharedBy returns which users of a volume run together.
func sharedBy(b *board, volume string, users []*revisionInfo) SharedVolume {
	v := SharedVolume{Name: volume}
	alike := true // one replica each, and the same placement: that was meant for one node
	for _, r := range users {
		s := b.services[r.ServiceID].service
		apart := slices.ContainsFunc(users, func(o *revisionInfo) bool { return b.data.Apart(r.data, o.data) })
		if b.data.RunsWithSharers(r.ServiceID) && !apart {
			v.Together = append(v.Together, s.Spec.Name)
		} else {
			v.Apart = append(v.Apart, s.Spec.Name)
		}
		alike = alike && state.RunsOnce(s) && equal(placementOf(r), placementOf(users[0]))
	}
	switch {
	case len(users) < 2:
		return SharedVolume{}
	case alike && len(v.Together) == 0:
		return SharedVolume{}
	case len(v.Together) == 1:
		v.Together, v.Apart = nil, append(v.Together, v.Apart...)
	}
	return v
}

// placementOf returns the constraints and preferences of a spec.
func placementOf(r *revisionInfo) swarm.Placement {
	if p := r.Spec.Placement; p != nil {
		return swarm.Placement{Constraints: p.Constraints, Preferences: p.Preferences}
	}
	return swarm.Placement{}
}
