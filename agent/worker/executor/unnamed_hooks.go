package executor

import (
	"context"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// A pre_start hook with Task.SharesKept uses the kept volumes of its slot while the old task still runs with them, as
// it does with named volumes. What it writes reaches the next task.

// pathsForOtherImage is unnamedPaths for a hook whose image is not the service's. That image's VOLUMEs say nothing
// about the service's data, so the paths of the slot's kept volumes take their place.
func (tv *taskVolumes) pathsForOtherImage(ctx context.Context, spec *swarm.ContainerSpec) ([]string, error) {
	inv, err := tv.versions.inventory(ctx)
	if err != nil {
		return nil, err
	}

	kept := map[string]struct{}{}
	for _, c := range inv.sorted() {
		if c.Of == tv.unnamedKey(c.Of.Path) {
			kept[c.Of.Path] = struct{}{}
		}
	}
	return state.UnnamedPaths(spec, kept), nil
}

// checkAdoptionLasts returns errOtherVersion if a hook's container mounts an adopted volume whose task has ended since.
// The slot goes on with a copy, which would lack what the hook writes.
func (c *controller) checkAdoptionLasts(found *container.InspectResponse) error {
	named := state.LocalVolumes(c.task.Spec.ContainerSpec)
	for _, m := range found.HostConfig.Mounts {
		if !randomName.MatchString(m.Source) || slices.Contains(named, m.Source) {
			continue
		}

		adopted, err := c.versions.records.Last(m.Source)
		if err != nil {
			return err
		}
		if adopted == nil {
			return errOtherVersion
		}
	}
	return nil
}
