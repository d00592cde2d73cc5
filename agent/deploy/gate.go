package deploy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/spelling"
	"github.com/meshswarm/meshswarm/state"
)

// The gate refuses a change of a stack that would start a service without its data, or give that data a second writer.
// A deploy, its dry run, a rollback and the update of one service all pass it.

// Proposal is a change of a stack's services.
type Proposal struct {
	Stack string
	// Specs are the next specs of some services.
	Specs []*swarm.ServiceSpec
	// Missing are the services of the stack that the user's files no longer have. Removed are those that the change
	// removes, and Inactive those of the files in a profile that is not enabled.
	Missing, Removed, Inactive []string
	// ShareData is set if the user has confirmed a second writer, and ForDeployer if the user is limited to stacks.
	ShareData, ForDeployer bool
	// TakesBackUpdate is set for `service rollback`. It may drop unnamed volumes, which are no older than the update.
	TakesBackUpdate bool
	// Volumes returns the names of the volumes that the nodes' engines have. It is called only if they matter.
	Volumes func() []string
}

// Refusal is why a service cannot get its next spec.
type Refusal struct {
	Service string
	Err     error
}

// gate checks one Proposal against one view.
type gate struct {
	Proposal
	view  state.View
	paths []state.NodePath
}

// Admit returns all reasons to refuse a proposal.
func Admit(v state.View, p Proposal) (refused []Refusal) {
	g := gate{Proposal: p, view: v, paths: state.NewUsage(v).Paths()}
	slices.SortStableFunc(g.paths, func(a, b state.NodePath) int { return a.Slot - b.Slot })

	for _, next := range p.Specs {
		errs := g.missingVolumes(next)
		if present := g.present(next.Name); present != nil {
			errs = append(errs, g.checkKept(next, present), g.checkDropped(next, present))
		} else {
			errs = append(errs, g.checkRenamed(next), g.checkLeftOver(next))
		}

		for _, err := range errs {
			if err != nil {
				refused = append(refused, Refusal{next.Name, err})
			}
		}
	}
	return refused
}

// present returns the spec of one of the stack's services, or nil.
func (g gate) present(name string) *swarm.ServiceSpec {
	s := g.view.ServiceByName(name)
	if s == nil || s.PendingDelete || s.Spec.Labels[state.LabelStack] != g.Stack {
		return nil
	}
	return &s.Spec
}

// missingVolumes refuses the external volumes that no node has, because a task would get a new, empty one.
func (g gate) missingVolumes(next *swarm.ServiceSpec) (errs []error) {
	c := next.TaskTemplate.ContainerSpec
	for _, m := range c.Mounts {
		if !isExternal(c, m) || g.isProvided(m.Source) {
			continue
		}

		if known := g.Volumes(); !slices.Contains(known, m.Source) {
			errs = append(errs, fmt.Errorf("volume %s is external, but no node has it%s: create it with `meshswarm "+
				"volume create --node NODE %[1]s`", m.Source, spelling.DidYouMean("", m.Source, known)))
		}
	}
	return errs
}

// isExternal reports whether a mount has a volume on a node's own disk that a Compose file declares as external. Such a
// mount has options, but none of the labels of the volumes that its stack creates.
func isExternal(c *swarm.ContainerSpec, m mount.Mount) bool {
	return isPlainVolume(c, m) && m.VolumeOptions != nil && len(m.VolumeOptions.Labels) == 0
}

// isPlainVolume reports whether a mount has a volume on a node's own disk, whose name is no template.
func isPlainVolume(c *swarm.ContainerSpec, m mount.Mount) bool {
	return slices.Contains(state.LocalVolumes(c), m.Source) && !strings.Contains(m.Source, "{{")
}

// isProvided reports whether the proposal creates a volume, or a service mounts it already. A stack that was deployed a
// moment ago may not have created its volumes yet.
func (g gate) isProvided(volume string) bool {
	creates := func(spec *swarm.ServiceSpec) bool {
		c := spec.TaskTemplate.ContainerSpec
		isOwn := func(m mount.Mount) bool { return m.Source == volume && !isExternal(c, m) }
		return slices.ContainsFunc(c.Mounts, isOwn)
	}
	mounts := func(s *state.Service) bool {
		return !s.PendingDelete && slices.Contains(state.LocalVolumes(s.Spec.TaskTemplate.ContainerSpec), volume)
	}
	return slices.ContainsFunc(g.Specs, creates) || slices.ContainsFunc(g.view.Services(), mounts)
}
