package state

import (
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/caches"
)

// This file says how long a task waits for the data that DataOf finds in unnamed volumes and directories. Placement,
// the volume sets and `status` share these rules.

// UnnamedWait is how long a task waits for the node with an unnamed volume that it can do without.
const UnnamedWait = time.Minute

// firstLook is the time within which a node has reported the first files in a new unnamed volume.
const firstLook = time.Minute

// WaitForUnnamed returns how long a task of a service waits for the node with its DataUnnamed, or false if it waits
// without limit. A DataCache holds no task back.
//
// Redis is usually a cache, so it starts elsewhere unless it asks for copies.
func WaitForUnnamed(spec *swarm.ServiceSpec) (wait time.Duration, limited bool) {
	s := &Service{Spec: *spec}
	if wait, limited := VolumeWait(s); limited {
		return wait, true
	}
	if policy, _ := ParseCopyPolicy(spec.Labels); policy.Active() {
		return 0, false
	}

	if c := spec.TaskTemplate.ContainerSpec; c != nil && caches.IsServer(c.Image) {
		return UnnamedWait, true
	}
	return 0, false
}

// KindFor returns the kind of data that a service has in the unnamed volume p, or "" if it has none there.
func (p DataPath) KindFor(spec *swarm.ServiceSpec) DataKind { return unnamedKind(spec, p) }

// IsUnreported reports whether the kept volume p may have files that its node n could not report, because it went down
// so soon after a task began to use it.
func (p DataPath) IsUnreported(spec *swarm.ServiceSpec, n *Node) bool {
	isDown := n.Status.State == swarm.NodeStateDown
	wasNew := n.Down.Before(time.Unix(p.Created, 0).Add(firstLook))
	mayBeData := p.Provisional && p.KeptFor(spec) && !caches.IsTempDir(p.Path)
	return isDown && wasNew && mayBeData
}

// AwaitsFirstLook reports whether p is a kept volume of a service that is so new that its node may not have reported
// the first files there yet. A cache does not count.
func (p DataPath) AwaitsFirstLook(spec *swarm.ServiceSpec, now time.Time) bool {
	isNew := now.Sub(time.Unix(p.Created, 0)).Abs() < firstLook
	return p.Unused && isNew && p.KeptFor(spec) && !caches.IsTempDir(p.Path)
}

// IsCacheFor reports whether a container has only temporary files or logs in the kept volume or directory p.
func (p DataPath) IsCacheFor(c *swarm.ContainerSpec) bool {
	if p.Kind != PathDirectory {
		return caches.IsTempDir(p.Path)
	}

	binds := slices.DeleteFunc(Binds(c), func(m mount.Mount) bool { return m.Source != p.Path })
	isForData := func(m mount.Mount) bool { return !caches.IsTempDir(path.Clean(m.Target)) }
	return len(binds) > 0 && !slices.ContainsFunc(binds, isForData)
}

// HidesVolume reports whether p is a DataDropped that covers a part of a named volume, because the image declares a
// VOLUME there. Its files seem to be in the named volume, but are in none of its copies.
func (p DataPath) HidesVolume(spec *swarm.ServiceSpec) bool {
	if p.KindFor(spec) != DataDropped {
		return false
	}

	data := DataOf(spec, nil)
	isAsked := func(m mount.Mount) bool { return path.Clean(m.Target) == p.Path }
	isAbove := func(d Data) bool {
		return d.Kind == DataNamed && !d.ReadOnly && strings.HasPrefix(p.Path, d.Target+"/")
	}
	return slices.ContainsFunc(data, isAbove) && !slices.ContainsFunc(spec.TaskTemplate.ContainerSpec.Mounts, isAsked)
}

// IsKeptBy reports whether a volume is named like a PathKept of a slot of the service with this name.
func IsKeptBy(volume, service string, slot int) bool {
	return strings.HasPrefix(volume, service+".") && IsKept(volume) &&
		strings.HasPrefix(volume[len(service):], "."+strconv.Itoa(slot)+".unnamed-")
}

// KeptOf returns the kept volumes of a task's slot in a set that treats them like named ones. For a set that is
// Unnamed, see MovesWith.
func (s *VolumeSet) KeptOf(t *Task) (names []string) {
	if s.Unnamed || s.InPlace || !t.GetsKept() {
		return nil
	}

	for _, name := range s.Volumes {
		if IsKeptBy(name, t.ServiceName, t.Slot) {
			names = append(names, name)
		}
	}
	return names
}

// HasOnlyCaches reports whether all volumes of an Unnamed set are a DataCache. holder is nil for a removed node.
func (s *VolumeSet) HasOnlyCaches(holder *Node) bool {
	if holder == nil {
		return s.Caches
	}

	for _, name := range s.Volumes {
		i := slices.IndexFunc(holder.Paths, func(p DataPath) bool { return p.Volume == name })
		if i < 0 {
			return s.Caches // it is arriving
		}
		if !caches.IsTempDir(holder.Paths[i].Path) {
			return false
		}
	}
	return true
}

// IsAwaitedBy reports whether the task of an Unnamed set waits for a restore if a volume vanishes from the holder.
func (s *VolumeSet) IsAwaitedBy(spec *swarm.ServiceSpec) bool {
	_, limited := WaitForUnnamed(spec)
	hasSnapshot := slices.ContainsFunc(s.Copies, func(c VolumeCopy) bool { return c.Snapshot != "" })
	return hasSnapshot && !limited && !s.Caches && KeepsUnnamed(spec.Labels)
}
