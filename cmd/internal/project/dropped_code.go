package project

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

// This file recognizes stored services from which 0.4 has dropped the mount of their source code. Mounting it unasked
// would put all their replicas on one node.

// lacksCode reports whether a mount would hide the code of a built image behind the checkout's, and a deployed service
// of that time runs without it.
func (a *adapter) lacksCode(b compose.Bind) bool {
	s := a.Service(b.Service)
	deployed, exists := a.swarm.Deployed[s.Spec.Name]
	if !exists || state.HabitPeers.In(deployed.Labels) { // every later service has that habit
		return false
	}

	chosenByUser := b.As != ""
	canBeSent := b.InProject() && a.Machine.Remote
	if chosenByUser || !canBeSent {
		return false
	}
	if a.swarm.nodeWithPath(b.Source) != nil || a.swarm.deployedMount(s, b.Target).Type != "" {
		return false
	}
	if c := deployed.TaskTemplate.ContainerSpec; c != nil && state.HasArchiveAt(c, b.Target) {
		return false // an earlier deploy has sent the files
	}

	return slices.ContainsFunc(a.Services, func(o compose.Service) bool {
		return o.Build != nil && o.Spec.Labels[compose.LabelImage] == s.Spec.Labels[compose.LabelImage] &&
			holdsCode(b, o.Build)
	})
}

// refuseCode stops the deploy for a mount for which lacksCode is true.
func (a *adapter) refuseCode(b compose.Bind) {
	a.removeMount(b)
	a.errs = append(a.errs, fmt.Errorf("%sservice %s: %s: it is deployed without this mount, and runs the code in its "+
		"image: deploy once with --adopt-defaults to mount it, which puts all its tasks on one node, or write %s",
		b.At, b.Service, b.Path, line(b, compose.MountOmit)))
}

// holdsCode reports whether a mount's source is a build's context, a directory above it, or src inside it.
func holdsCode(m compose.Bind, b *compose.Build) bool {
	return isInside(m.Source, b.Context) || m.Source == filepath.Join(b.Context, "src")
}
