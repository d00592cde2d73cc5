package control

import (
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// StopFirst returns api.Stats.StopFirst.
func StopFirst(v state.View) (serviceIDs []string) {
	usage := state.NewUsage(v)
	for _, s := range v.Services() {
		if s.Spec.Labels[state.LabelUpdateOrder] != state.OrderAuto { // nodes look for volumes only then
			continue
		}
		hasData := func(t *state.Task) bool { return mayHaveData(usage, s, t, v.Node(t.NodeID)) }
		if slices.ContainsFunc(v.TasksByService(s.ID), hasData) {
			serviceIDs = append(serviceIDs, s.ID)
		}
	}
	return serviceIDs
}

// mayHaveData reports whether a task is a running replica with a volume that has data, or may get some when it stops.
func mayHaveData(usage *state.Usage, s *state.Service, t *state.Task, n *state.Node) bool {
	if t.Hook || !t.ShouldRun() || t.Status.State != swarm.TaskStateRunning || n == nil {
		return false
	}
	if !state.ObservedOf(t.Status).NoVolumes {
		return true
	}
	// That was observed at its start. It may have changed a volume since.
	isChanged := func(m mount.Mount) bool { return state.IsSeeded(m) && usage.Find(n.ID, m.Source).IsWritten() }
	hasFiles := func(p state.DataPath) bool { return !p.Unused }
	return slices.ContainsFunc(state.WritableMounts(&s.Spec.TaskTemplate), isChanged) ||
		slices.ContainsFunc(usage.ReplicaOn(s, t.Slot, n).Kept, hasFiles)
}
