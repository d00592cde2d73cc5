package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// This file has the gate's checks of a new service, which may be an existing one under another name.

// labelImage is on a stack's service, and has its image as the Compose file names it.
const labelImage = "com.docker.stack.image"

// checkRenamed refuses a new service that would start without the data in the unnamed volumes of one with the same
// image that is no longer in the files.
func (g gate) checkRenamed(next *swarm.ServiceSpec) error {
	givenUp := state.ReplacedVolumes(next.Labels)
	mounted := state.LocalVolumes(next.TaskTemplate.ContainerSpec)

	for _, name := range g.Missing {
		old := g.present(name)
		if old == nil || Repository(old) != Repository(next) {
			continue
		}

		for _, p := range g.keptData(old) {
			if p.Slot > 1 || slices.Contains(mounted, p.Volume) || slices.Contains(givenUp, p.Path) {
				continue
			}

			return fmt.Errorf("service %s would start without the files that %s has in %s: %s; to start empty, give "+
				"it the label %s=%s under deploy.labels", next.Name, name, p.Path, p.KeptRemedy(),
				state.LabelReplaceVolume, strings.Join(append(givenUp, p.Path), ","))
		}
	}
	return nil
}

// checkLeftOver refuses a new service that would run beside one that is left over, on the same data: a renamed database
// would run twice. A service of an inactive profile is still in the files, so only one with its image can succeed it.
func (g gate) checkLeftOver(next *swarm.ServiceSpec) error {
	const orShare = "If both are meant to write there, deploy once with --share-data"
	if g.ShareData || !mayRun(next) {
		return nil
	}

	for _, name := range slices.Concat(g.Missing, g.Inactive) {
		old := g.present(name)
		switch {
		case old == nil || slices.Contains(g.Removed, name) || !mayRun(old) || !SharesData(next, old):
		case !slices.Contains(g.Inactive, name):
			return fmt.Errorf("service %s would write to the same volume as %s, which is no longer in the files: if "+
				"you have renamed it, deploy with --prune. %s", next.Name, name, orShare)
		case Repository(next) == Repository(old):
			return fmt.Errorf("service %s would write to the same volume as %s, whose profile is not enabled: remove "+
				"that with `meshswarm service rm %[2]s`. %s", next.Name, name, orShare)
		}
	}
	return nil
}

// mayRun reports whether a service keeps a task running.
func mayRun(spec *swarm.ServiceSpec) bool {
	replicas := pointer.Value(spec.Mode.Replicated).Replicas
	isScaledDown := replicas != nil && *replicas == 0
	return !isScaledDown && !state.ModeOf(spec.Mode).Job()
}

// Repository returns the name of a service's image, without its tag and digest.
func Repository(spec *swarm.ServiceSpec) string {
	image := cmp.Or(spec.Labels[labelImage], pointer.Value(spec.TaskTemplate.ContainerSpec).Image)

	name, _, _ := strings.Cut(image, "@")
	if colon := strings.LastIndexByte(name, ':'); colon > strings.LastIndexByte(name, '/') {
		return name[:colon]
	}
	return name
}
