package control

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// StopFirst returns api.Stats.StopFirst.
func StopFirst(v state.View) (serviceIDs []string) {
	for _, s := range v.Services() {
		if s.Spec.Labels[state.LabelUpdateOrder] != state.OrderAuto { // nodes look for volumes only then
			continue
		}
		if slices.ContainsFunc(v.TasksByService(s.ID), func(t *state.Task) bool { return mayHaveData(v, s, t) }) {
			serviceIDs = append(serviceIDs, s.ID)
		}
	}
	return serviceIDs
}

// mayHaveData reports whether a task is a running replica with a volume that has data, or may get some when it stops.
func mayHaveData(v state.View, s *state.Service, t *state.Task) bool {
	n := v.Node(t.NodeID)
	if t.Hook || !t.ShouldRun() || t.Status.State != swarm.TaskStateRunning || n == nil {
		return false
	}
	if !state.ObservedOf(t.Status).NoVolumes {
		return true
	}
	// That was observed at its start. It may have changed a volume since.
	changedUnnamed := slices.ContainsFunc(n.Paths, func(p state.DataPath) bool {
		return p.KeptFor(&s.Spec) && p.Slot == t.Slot && !p.Unused
	})
	for _, m := range state.WritableMounts(&s.Spec.TaskTemplate) {
		if volume := n.Volume(m.Source); state.IsSeeded(m) && volume != nil && !volume.Unchanged {
			return true
		}
	}
	return changedUnnamed
}
