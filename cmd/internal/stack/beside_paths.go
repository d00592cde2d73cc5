package stack

import (
	"encoding/json"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
)

// labelBesidePaths labels a new service with the paths that the services which share its data bind, so that it prefers
// nodes that have them. old is the spec of an existing service, or nil. An existing service keeps its label: its data
// has a node already, and an update would run a job again.
func (plan *stackPlan) labelBesidePaths(s, old *swarm.ServiceSpec) {
	if s.Labels[state.LabelBesidePaths] != "" || !state.HabitBinds.In(s.Labels) {
		return
	}
	if old != nil {
		if label := old.Labels[state.LabelBesidePaths]; label != "" {
			s.Labels[state.LabelBesidePaths] = label
		}
		return
	}
	if paths := besidePaths(*s, plan.specs()); len(paths) > 0 {
		label, _ := json.Marshal(paths) // strings always have an encoding
		s.Labels[state.LabelBesidePaths] = string(label)
	}
}

// besidePaths returns the paths that s does not bind itself, but that are bound by the services which share data with
// it, directly or through other services.
func besidePaths(s swarm.ServiceSpec, stack []swarm.ServiceSpec) (paths []string) {
	group := []swarm.ServiceSpec{s}
	for i := 0; i < len(group); i++ {
		for _, other := range stack {
			known := slices.ContainsFunc(group, func(g swarm.ServiceSpec) bool { return g.Name == other.Name })
			if !known && shareData(group[i], other) {
				group = append(group, other)
				paths = append(paths, sourcesOf(other)...)
			}
		}
	}
	own := sourcesOf(s)
	paths = slices.DeleteFunc(paths, func(p string) bool { return slices.Contains(own, p) })
	slices.Sort(paths)
	return slices.Compact(paths)
}

func sourcesOf(s swarm.ServiceSpec) (paths []string) {
	for _, m := range state.PlainBinds(s.TaskTemplate.ContainerSpec) {
		paths = append(paths, m.Source)
	}
	for _, d := range devices.In(s.Labels) {
		paths = append(paths, d.Question())
	}
	return paths
}

// shareData reports whether two services use the same local volume or created directory, so that the node of one
// decides where the other runs.
func shareData(a, b swarm.ServiceSpec) bool {
	if state.ModeOf(a.Mode).PerNode() || state.ModeOf(b.Mode).PerNode() {
		return false
	}
	ofB := newData(b)
	return slices.ContainsFunc(newData(a), func(name string) bool { return slices.Contains(ofB, name) })
}

// newData returns the volumes and directories that a service's first task may create on its node.
func newData(s swarm.ServiceSpec) []string {
	names := state.LocalVolumes(s.TaskTemplate.ContainerSpec)
	for _, m := range state.PlainBinds(s.TaskTemplate.ContainerSpec) {
		if pointer.Value(m.BindOptions).CreateMountpoint {
			names = append(names, m.Source)
		}
	}
	return names
}
