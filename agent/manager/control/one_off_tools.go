package control

import (
	"cmp"
	"path"
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
)

// oneOffRevision returns the revision of a one-off command, and for a tool the task beside which it runs.
func (r request) oneOffRevision(
	v state.View, s *state.Service, spec api.OneOffSpec,
) (_ *state.Revision, beside *state.Task, err error) {
	if spec.Beside == "" && len(spec.Volumes) == 0 {
		return s.OneOffRevision(v, spec.Hook), nil, nil
	}

	if spec.Beside == "" {
		rev := s.OneOffRevision(v, spec.Hook)
		return rev, nil, addVolumes(v, &rev.Spec, spec)
	}

	beside = v.Task(spec.Beside)
	isReplica := beside != nil && beside.ServiceID == s.ID && !beside.Hook
	switch own := state.OwnNetworkOf(&s.Spec.TaskTemplate); {
	case spec.Image == "" || len(spec.Volumes) > 0:
		return nil, nil, apierr.Invalid("a tool beside a task needs an image, and takes no volumes")
	case !isReplica || !hasNetwork(beside):
		return nil, nil, apierr.Conflict("service %s has no such task that runs", s.Spec.Name)
	case own != "" && own != network.NetworkHost:
		return nil, nil, apierr.Invalid("service %s is in the network %s of its engine, which a tool cannot share",
			s.Spec.Name, own)
	}

	rev := s.ToolRevision(v, spec.Hook)
	if r.scope == nil {
		rev.Spec.ContainerSpec.CapabilityAdd = []string{"CAP_NET_RAW"} // Podman leaves it out by default
	}
	return rev, beside, nil
}

func hasNetwork(t *state.Task) bool {
	return t.Status.State == swarm.TaskStateStarting || t.Status.State == swarm.TaskStateRunning
}

// addVolumes gives the task of a one-off command its further volumes, and sends it to their node. A volume replaces the
// service's mount at its target, and makes those read-only that it overlaps.
func addVolumes(v state.View, task *swarm.TaskSpec, spec api.OneOffSpec) error {
	n := v.Node(spec.Node)
	if n == nil {
		return apierr.Invalid("a one-off command with further volumes needs the ID of their node")
	}
	task.Placement = cmp.Or(task.Placement, &swarm.Placement{})
	task.Placement.Constraints = append(task.Placement.Constraints, "node.id=="+n.ID)

	c := task.ContainerSpec
	for i, m := range c.Mounts {
		if spec.PartlyCovers(m) {
			c.Mounts[i].ReadOnly = true
		}
	}

	for _, volume := range spec.Volumes {
		if volume.Name == "" {
			return apierr.Invalid("a volume of a one-off command needs a name")
		}
		c.Mounts = slices.DeleteFunc(c.Mounts, func(m mount.Mount) bool {
			return path.Clean(m.Target) == path.Clean(volume.Target)
		})
		c.Mounts = append(c.Mounts,
			mount.Mount{Type: mount.TypeVolume, Source: volume.Name, Target: volume.Target, ReadOnly: volume.ReadOnly})
	}
	return nil
}

// oneOffSpec returns the spec of a service as if it had the image and the mounts of a one-off command, so that the
// rules for deployers apply to those. It returns nil unless the revision is of such a command, and has its own.
func oneOffSpec(v state.View, rev *state.Revision, batch []state.Op) *swarm.ServiceSpec {
	isOfRevision := func(op state.Op) bool {
		t, isTask := op.Object.(*state.Task)
		return isTask && t.OneOff && t.ServiceID == rev.ServiceID && t.SpecVersion == rev.SpecVersion
	}
	s := v.Service(rev.ServiceID)
	if s == nil || !slices.ContainsFunc(batch, isOfRevision) {
		return nil
	}

	spec := s.Clone().Spec
	have, want := spec.TaskTemplate.ContainerSpec, rev.Spec.ContainerSpec
	if have.Image == want.Image && state.SameJSON(have.Mounts, want.Mounts) {
		return nil
	}
	have.Image, have.Mounts = want.Image, asGranted(want.Mounts, have.Mounts)
	return &spec
}

// asGranted returns the mounts of a one-off command, with the service's own in place of those that addVolumes has made
// read-only. A deployer may keep a mount that needs an admin only with the same options.
func asGranted(mounts, ofService []mount.Mount) []mount.Mount {
	mounts = slices.Clone(mounts)
	for i, m := range mounts {
		m.ReadOnly = false
		if slices.ContainsFunc(ofService, func(own mount.Mount) bool { return state.SameJSON(own, m) }) {
			mounts[i] = m
		}
	}
	return mounts
}
