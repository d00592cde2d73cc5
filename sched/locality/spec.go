package locality

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// Spec is a revision with the mounts that may hold data.
type Spec struct {
	*state.Revision
	// Allows reports whether a node satisfies the constraints.
	Allows func(*state.Node) bool

	volumes        []string // on the node's own disk, as the spec names them
	plain          []string // the volumes whose names are not templates
	projectVolumes []string // the volumes that stand for a project's directories
	binds          []mount.Mount
}

func newSpec(r *state.Revision, allows func(*state.Node) bool) *Spec {
	c := r.Spec.ContainerSpec
	volumes := state.LocalVolumes(c)
	return &Spec{
		Revision: r, Allows: allows, volumes: volumes, plain: slices.DeleteFunc(slices.Clone(volumes), isTemplate),
		projectVolumes: projectVolumes(c), binds: state.Binds(c),
	}
}

// projectVolumes returns the volumes of a container that stand for a project's directories. c may be nil.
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

// declares reports whether a volume belongs to the stack. Stacks label their own volumes, but not external ones.
func (r *Spec) declares(volume string) bool {
	return slices.ContainsFunc(r.Spec.ContainerSpec.Mounts, func(m mount.Mount) bool {
		return m.Source == volume && m.VolumeOptions != nil && m.VolumeOptions.Labels[state.LabelStack] != ""
	})
}

func (r *Spec) writes(volume string) bool {
	return slices.ContainsFunc(r.Spec.ContainerSpec.Mounts,
		func(m mount.Mount) bool { return m.Source == volume && !m.ReadOnly })
}

func (r *Spec) constraints() []string {
	if r.Spec.Placement == nil {
		return nil
	}
	return r.Spec.Placement.Constraints
}

// stopGrace returns how long a task may take to stop.
func stopGrace(r *Spec) time.Duration {
	if c := r.Spec.ContainerSpec; c != nil && c.StopGracePeriod != nil {
		return *c.StopGracePeriod
	}
	return state.DefaultStopGrace
}
