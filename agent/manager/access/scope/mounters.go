package scope

import (
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// Mounters knows which services mount a volume, or will without a further request.
type Mounters struct {
	specs []*swarm.ServiceSpec
	uses  []*references
}

// NewMounters reads the services of a view.
func NewMounters(v state.View) Mounters {
	m := Mounters{specs: ClaimedSpecs(v)}
	for _, s := range m.specs {
		m.uses = append(m.uses, referencesOf(v, s))
	}
	return m
}

// Of returns the specs that mount a volume by its name, or keep it as an unnamed one.
func (m Mounters) Of(volume state.Volume) (specs []*swarm.ServiceSpec) {
	for i, s := range m.specs {
		keeps := state.IsKept(volume.Name) && volume.Service == s.Name
		if keeps || m.uses[i].has(state.KindVolume, volume.Name) {
			specs = append(specs, s)
		}
	}
	return specs
}

// IsExternal reports whether a service mounts a volume by its name without declaring it as one of its stack's.
func IsExternal(s *swarm.ServiceSpec, volume string) bool {
	return slices.ContainsFunc(pointer.Value(s.TaskTemplate.ContainerSpec).Mounts, func(m mount.Mount) bool {
		isDeclared := pointer.Value(m.VolumeOptions).Labels[state.LabelStack] != ""
		return m.Type == mount.TypeVolume && m.Source == volume && !isDeclared
	})
}

// ownDiscards returns the discards of the scope's stacks, without errors that may name containers of others.
func (s *selection) ownDiscards(n *state.Node) []state.Discard {
	own := only(n.Discards, func(d state.Discard) bool { return s.scope.HasStack(d.Stack) })
	for i := range own {
		if own[i].Err != "" {
			own[i].Err = CauseForAdmins
		}
	}
	return own
}

// CauseForAdmins replaces the error of a state.Discard for a deployer.
const CauseForAdmins = "an admin's `meshswarm status` shows why"
