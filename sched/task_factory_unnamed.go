package sched

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

// This file tells a new task what its node needs to know to prepare the slot's unnamed volumes.

// shareKept lets the task of a pre_start hook with the revision r use the unnamed volumes that its slot keeps.
func (tf *taskFactory) shareKept(s *serviceInfo, hook *state.Task, r *state.Revision) {
	if !tf.keepsUnnamed(s) {
		return
	}

	hook.SharesKept = true
	if s.service.Mode().PerNode() {
		hook.Slot = 0 // the volumes of a global service belong to that slot
	}
	if r.Spec.ContainerSpec.Image != s.service.Spec.TaskTemplate.ContainerSpec.Image {
		hook.OtherImage = true
		hook.FormerImage = ""
	}
}

func (tf *taskFactory) keepsUnnamed(s *serviceInfo) bool {
	return state.KeepsUnnamed(s.service.Spec.Labels) && feature.UnnamedInUpdates.At(tf.b.view.Level())
}

// formerImage returns Task.FormerImage for a task with the service's current spec.
func (tf *taskFactory) formerImage(s *serviceInfo, p state.Place) string {
	if !tf.keepsUnnamed(s) {
		return ""
	}

	last := s.revisions[s.lastStarted(p)]
	if last == nil {
		return ""
	}

	former := last.Spec.ContainerSpec.Image
	if former == s.service.Spec.TaskTemplate.ContainerSpec.Image || tf.goesBack(s.service) {
		return ""
	}
	return former
}

// goesBack reports whether a service has its spec from a rollback or an undo. Those are the remedy for a bad version,
// so a node must not refuse them.
func (tf *taskFactory) goesBack(s *state.Service) bool {
	if inState(s, swarm.UpdateStateRollbackStarted) || inState(s, swarm.UpdateStateRollbackPaused) ||
		inState(s, swarm.UpdateStateRollbackCompleted) {
		return true
	}

	stack := s.Spec.Labels[state.LabelStack]
	if stack == "" {
		return false
	}
	history := tf.b.view.Deploys(stack)
	if len(history) == 0 {
		return false
	}

	newest := history[len(history)-1]
	if s.Deploy != 0 { // an undo restores the earlier number
		return s.Deploy != newest.Number || newest.Restores != 0
	}

	// The spec was set by hand, and an undo may have restored it.
	run := newest.Run
	return run != nil && (run.Undone || run.Phase == state.PhaseUndoing || run.Phase == state.PhaseSettling)
}
