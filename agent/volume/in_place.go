package volume

import (
	"context"
	"slices"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A set that is InPlace only backs up what its holder has. The same names on another node are that node's own data, so
// no node is fenced for such a set, and none gives anything up. Some of its members may be paths of the machine.

// WithPaths implements Disk.
func (d RealDisk) WithPaths(paths map[string]string) Disk { return RealDisk{d.Disk.WithPaths(paths)} }

// diskOf returns the disk on which the names of a set's members are valid.
func (n *Node) diskOf(v *state.VolumeSet) Disk {
	if len(v.Paths) == 0 {
		return n.cfg.Disk
	}
	return n.cfg.Disk.WithPaths(v.Paths)
}

func (s *set) disk(v *state.VolumeSet) Disk { return s.n.diskOf(v) }

// mountsPath reports whether a task has a bind mount at, above or below one of a set's paths.
func mountsPath(t state.AssignedTask, s *state.VolumeSet, node swarm.NodeDescription) bool {
	if len(s.Paths) == 0 {
		return false
	}

	return slices.ContainsFunc(t.Binds(node), func(m mount.Mount) bool {
		if m.Source == "/" && m.ReadOnly { // it monitors the machine
			return false
		}
		for _, at := range s.Paths {
			if state.Overlap(m.Source, at) {
				return true
			}
		}
		return false
	})
}

// awaitRestore returns a temporary error while a task mounts members of an InPlace set that this node is restoring.
func (n *Node) awaitRestore(t state.AssignedTask, a state.Assignments) error {
	self := n.cfg.NodeID
	for _, s := range a.VolumeSets {
		isTarget := s.InPlace && s.Change != nil && s.Change.To == self
		if isTarget && mounts(t, &s, a.Nodes[self].Hostname) {
			return worker.Temporary(reason.Errorf("waits for the restore of %s", s.PublicName()))
		}
	}
	return nil
}

// Admit returns a temporary error while a task would find something empty in the place of its data: a member of an
// InPlace set that is being restored, or a path that has vanished. Call it before the task's container is created.
func (n *Node) Admit(ctx context.Context, t state.AssignedTask) error {
	a, _ := n.assignments()
	if err := n.awaitRestore(t, a); err != nil {
		return err
	}

	wait, limited := state.VolumeWait(&state.Service{Spec: serviceSpec(t)})
	if limited && (wait <= 0 || time.Since(t.Task.CreatedAt) >= wait) {
		return nil
	}

	for _, m := range t.Binds(swarm.NodeDescription{Hostname: a.Nodes[n.cfg.NodeID].Hostname}) {
		if err := n.awaitSource(ctx, m.Source); err != nil {
			return worker.Temporary(err)
		}
	}
	return nil
}

// leaveInPlace is the job of a former holder of an InPlace set. It keeps all its files.
func (s *set) leaveInPlace(_ context.Context, v *state.VolumeSet) {
	s.tell(v, func(r *state.VolumeSetReport) { r.GaveUp = true })
}

// toRestore describes a member of a snapshot for Disk.Create. A path that tasks only read may have come back with its
// project already, and then stays as it is.
func toRestore(v *state.VolumeSet, name string, labels map[string]string) disk.Volume {
	isReadOnlyPath := v.Paths[name] != "" && slices.Contains(v.Passive, name)
	return disk.Volume{Name: name, Labels: labels, Optional: isReadOnlyPath}
}

// checkReplaceable returns an error if a restore in place would overwrite a path of the machine.
func checkReplaceable(v *state.VolumeSet) error {
	for _, name := range v.Volumes {
		if at := v.Paths[name]; at != "" {
			return reason.Errorf("%s belongs to the machine, and is never overwritten: restore into another directory "+
				"with `meshswarm volume restore %s --as DIRECTORY`", reason.Private(at), name)
		}
	}
	return nil
}
