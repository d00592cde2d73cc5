package state

import (
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Labels of services about data that is not in named volumes.
const (
	// LabelSharedBinds, with "true", says that the service's bind mounts have the same files on all nodes, or
	// none that matter. They then tie it to no node.
	LabelSharedBinds = "meshswarm.volumes.shared-binds"
	// LabelKeepUnnamed, with "true", has each slot keep its unnamed volumes on its node, if the image has no files
	// there.
	LabelKeepUnnamed = "meshswarm-stack.keep-unnamed"
	// LabelUnnamedGeneration extends LabelKeepUnnamed to the paths where the image has files, and lets updates start
	// first while no task has changed the volumes. Another value gives the service new volumes.
	LabelUnnamedGeneration = "meshswarm-stack.unnamed-generation"
)

// KeepsUnnamed reports whether the labels of a service switch LabelKeepUnnamed on.
func KeepsUnnamed(labels map[string]string) bool { return labels[LabelKeepUnnamed] == "true" }

// FirstGeneration is the LabelUnnamedGeneration of a service whose unnamed volumes were never renewed.
const FirstGeneration = "0"

// Renewal returns the DataPath.Renewal of the volumes that a service with these labels keeps.
func Renewal(labels map[string]string) string {
	if generation := labels[LabelUnnamedGeneration]; generation != FirstGeneration {
		return generation
	}
	return ""
}

// IsRenewedAfter reports whether a service with these labels has got new unnamed volumes after a time. A renewal has
// its time as the generation.
func IsRenewedAfter(labels map[string]string, at time.Time) bool {
	renewed, _ := strconv.ParseInt(Renewal(labels), 10, 64)
	return renewed > 0 && renewed >= at.Unix()
}

// PathKind says where the files of a DataPath are.
type PathKind string

// The kinds of a DataPath.
const (
	PathDirectory PathKind = "directory" // a path of the machine with data of a service; it may be a single file
	PathKept      PathKind = "kept"      // an unnamed volume that the slot's next task on this node gets, too
	PathDropped   PathKind = "dropped"   // an unnamed volume that ends with its task
	// PathFork is a volume that a task has changed while its successor already ran with another version. No task mounts
	// it again.
	PathFork PathKind = "fork"
	// PathConflict is a file that a deploy has not updated, because a task had changed it.
	PathConflict PathKind = "conflict"
)

// DataPath is a place on a node where tasks have data, other than a named volume.
type DataPath struct {
	Kind PathKind `json:"Kind"`
	// Path is the path on the node for a PathDirectory, and otherwise the path in the container.
	Path string `json:"Path"`
	// Volume is the name of a kept volume, of a fork, or of the volume with a conflict.
	Volume string `json:"Volume,omitempty"`
	// Service and Slot are those of its first writer, as in Volume.
	Service string `json:"Service,omitempty"`
	Slot    int    `json:"Slot,omitempty"`
	// Created is in seconds since 1970, by the node's clock.
	Created int64 `json:"Created,omitempty"`
	// Unused is set for a kept volume that no task has changed, and for a directory that no task has mounted for
	// writing.
	Unused bool `json:"Unused,omitempty"`
	// Provisional is set with Unused until the node has examined the kept volume with its task stopped. Some programs
	// write their data only when they stop.
	Provisional bool `json:"Provisional,omitempty"`
	// Renewal is the LabelUnnamedGeneration that a kept volume belongs to, or "" for the first.
	Renewal string `json:"Renewal,omitempty"`
}

// KeptFor reports whether p is a kept volume that the tasks of a spec get. They do not if the spec has another mount at
// its path.
func (p DataPath) KeptFor(spec *swarm.ServiceSpec) bool {
	c := spec.TaskTemplate.ContainerSpec
	if p.Kind != PathKept || p.Service != spec.Name || c == nil {
		return false
	}
	if !KeepsUnnamed(spec.Labels) || p.Renewal != Renewal(spec.Labels) {
		return false
	}
	return !slices.ContainsFunc(c.Mounts, func(m mount.Mount) bool {
		return path.Clean(m.Target) == p.Path && (m.Type != mount.TypeVolume || m.Source != "")
	})
}

// LeftBy reports whether p is a kept volume with files of a service that its spec no longer mounts, not even by name.
func (p DataPath) LeftBy(spec *swarm.ServiceSpec) bool {
	hasItsFiles := p.Kind == PathKept && p.Service == spec.Name && !p.Unused
	if !hasItsFiles || p.KeptFor(spec) {
		return false
	}
	return !slices.Contains(LocalVolumes(spec.TaskTemplate.ContainerSpec), p.Volume)
}

// KeptRemedy tells users how a service goes on with a volume that it has left.
func (p DataPath) KeptRemedy() string {
	return "to go on with them, mount a volume there that has `name: " + p.Volume + "` in the top-level volumes"
}

var keptName = lazyregexp.New(`\.[0-9]+\.unnamed-[0-9a-z]{8}$`)

// IsKept reports whether a volume is named like a PathKept: SERVICE.SLOT.unnamed-RANDOM.
func IsKept(volume string) bool { return keptName.MatchString(volume) }

// UnnamedPaths returns where a container of an image with these VOLUMEs can write to unnamed volumes.
func UnnamedPaths(c *swarm.ContainerSpec, declared map[string]struct{}) (paths []string) {
	for at := range declared {
		at = path.Join("/", at)
		if !HasArchiveAt(c, at) &&
			!slices.ContainsFunc(c.Mounts, func(m mount.Mount) bool { return path.Clean(m.Target) == at }) {
			paths = append(paths, at)
		}
	}
	for _, m := range c.Mounts {
		isOnOwnDisk := m.VolumeOptions == nil || usesOwnDisk(m.VolumeOptions.DriverConfig)
		if isUnnamed(m) && !m.ReadOnly && isOnOwnDisk {
			paths = append(paths, path.Clean(m.Target))
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func isUnnamed(m mount.Mount) bool { return m.Type == mount.TypeVolume && m.Source == "" }

// isBelowOmitted reports whether a mount is an unnamed volume below a project's mount with `x-mount: omit`. `deploy`
// marks those with empty options.
func isBelowOmitted(m mount.Mount) bool {
	return isUnnamed(m) && m.VolumeOptions != nil && SameJSON(m.VolumeOptions, mount.VolumeOptions{})
}

// IsBelowProject reports whether a path in a container is inside a directory of the project or of the node, even one
// that `deploy` has omitted. An unnamed volume there may be meant to show the image's files.
func IsBelowProject(c *swarm.ContainerSpec, at string) bool {
	contains := func(dir string) bool { return strings.HasPrefix(at, path.Clean(dir)+"/") }
	for _, m := range c.Mounts {
		if (m.Type == mount.TypeBind || ProjectPath(m) != "") && contains(m.Target) {
			return true
		}
		if isBelowOmitted(m) && path.Clean(m.Target) == at {
			return true
		}
	}
	return slices.ContainsFunc(c.Secrets, func(r *swarm.SecretReference) bool {
		return IsArchive(r) && contains(r.File.Name)
	})
}

// BoundPath returns the path of the machine that a bind mount or a volume with `o: bind` shows, or "".
func BoundPath(m mount.Mount) string {
	switch {
	case m.Type == mount.TypeBind:
		return m.Source
	case m.VolumeOptions == nil:
		return ""
	}
	return BoundDevice(m.VolumeOptions.DriverConfig)
}

// BoundDevice returns the path of the machine that a volume's driver binds, or "". d may be nil.
func BoundDevice(d *mount.Driver) string {
	if d == nil || (d.Name != "" && d.Name != "local") {
		return ""
	}

	flags := strings.Split(d.Options["o"], ",")
	if !slices.Contains(flags, "bind") && !slices.Contains(flags, "rbind") {
		return ""
	}
	return d.Options["device"]
}

// Binds returns the mounts of a spec that have a BoundPath, as bind mounts with clean sources.
func Binds(c *swarm.ContainerSpec) (binds []mount.Mount) {
	if c == nil {
		return nil
	}

	for _, m := range c.Mounts {
		if source := BoundPath(m); source != "" {
			m.Type, m.Source, m.VolumeOptions = mount.TypeBind, path.Clean(source), nil
			binds = append(binds, m)
		}
	}
	return binds
}

// TiedByDirectories reports whether a service stays with the directories that nodes report (PathDirectory).
func TiedByDirectories(s *Service) bool {
	waits, _ := WaitsForVolumes(s)
	return waits && s.Spec.Labels[LabelSharedBinds] != "true"
}

// DirectoriesOf returns the directories with data on a node that tie a service to it.
func DirectoriesOf(s *Service, n *Node) (found []DataPath) {
	if n == nil || len(n.Paths) == 0 {
		return nil
	}
	if s.PendingDelete || !TiedByDirectories(s) {
		return nil
	}
	binds := Binds(s.Spec.TaskTemplate.ContainerSpec)
	for _, p := range n.Paths {
		if p.Kind != PathDirectory || p.Unused {
			continue
		}
		task := &Task{ServiceID: s.ID, ServiceName: s.Spec.Name, NodeID: n.ID, Slot: p.Slot}
		names := NewPlaceholders(task, s.Spec.Labels, n.Description.Hostname, n.Description.Platform)
		mountsIt := func(m mount.Mount) bool {
			source, _ := names.Expand(m.Source) // a task with a broken template is rejected
			return source == p.Path
		}
		if slices.ContainsFunc(binds, mountsIt) {
			found = append(found, p)
		}
	}
	return found
}

// NodePath is a DataPath with the ID of its node.
type NodePath struct {
	DataPath
	NodeID string `json:"NodeID"`
}

// Paths returns the nodes' paths with files, each once for every service that it matters to. Service is that service's
// name; Slot is still the first writer's. A kept volume that has moved is listed only on its new node.
func (u *Usage) Paths() (all []NodePath) {
	for _, n := range u.view.Nodes() {
		if len(n.Paths) == 0 {
			continue
		}

		for _, p := range n.Paths {
			s := u.view.ServiceByName(p.Service)
			hasMoved := p.Kind == PathKept && u.Find(n.ID, p.Volume).State == HoldingFormer
			if s != nil && !hasMoved && p.concerns(&s.Spec) {
				all = append(all, NodePath{p, n.ID})
			}
		}
		for _, s := range u.services {
			for _, p := range DirectoriesOf(s, n) {
				p.Service = s.Spec.Name
				all = append(all, NodePath{p, n.ID})
			}
		}
	}
	return all
}

// concerns reports whether the users of a service need to know about one of its paths, other than a directory.
func (p DataPath) concerns(spec *swarm.ServiceSpec) bool {
	switch p.Kind {
	case PathDropped, PathFork, PathConflict:
		return true
	}
	inUse := !p.Unused && p.KeptFor(spec)
	return inUse || p.LeftBy(spec)
}

// MachinePath is what a node has found at the Data.Path of a task, with its templates filled in.
type MachinePath struct {
	Path string `json:"Path"`
	// Size is about the bytes of its files. The node may stop counting once that is more than Disk.Snapshots.
	Size int64 `json:"Size,omitempty"`
	// Counted is set if the node has counted the files. It does that only where the size decides about the backup.
	Counted bool `json:"Counted,omitempty"`
	// Shared is set for a path outside the project that is on a network file system.
	Shared bool `json:"Shared,omitempty"`
	// Special is set for a socket, a pipe or a device, which has no data.
	Special bool `json:"Special,omitempty"`
	// Err is why the node cannot read it.
	Err string `json:"Err,omitempty"`
}

// Disk is what a node reports about the file systems with its volumes and its snapshots.
type Disk struct {
	// Volumes and Snapshots are about the free bytes for each; zero if unknown. They are equal on one file system.
	Volumes   int64 `json:"Volumes,omitempty"`
	Snapshots int64 `json:"Snapshots,omitempty"`
	// Err is set while writing beside the volumes fails with EIO or EROFS.
	Err string `json:"Err,omitempty"`
}
