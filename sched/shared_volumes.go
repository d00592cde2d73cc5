package sched

import (
	"cmp"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/raft/state"
)

// Services that share a volume run on one node, because the volume is on that node's disk. That applies to services
// with one replica, or a project's volume, that belong to a stack and have no placement of their own. Each stays with
// its data. One without data goes to the node with the data of the others.

// LabelLinkedVolumes is a label of a service in a stack. It lists, with commas, the volumes that the service does not
// mount, but has to run beside, because other services link them to its own. Those services may not exist yet. The
// label lacks state.LabelPrefix, because managers of 0.3 refuse what they do not know there; they ignore this label.
const LabelLinkedVolumes = "meshswarm-stack.linked-volumes"

// linkedVolumes returns the volumes in a service's LabelLinkedVolumes.
func (b *board) linkedVolumes(r *revisionInfo) []string {
	label := b.services[r.ServiceID].service.Spec.Labels[LabelLinkedVolumes]
	return strings.FieldsFunc(label, func(c rune) bool { return c == ',' || c == ' ' })
}

// sharer is a service that shares data with another one.
type sharer struct {
	rev *revisionInfo
	// volume is how it was found: a volume of the given service, or of a service that shares another volume with it.
	volume string
}

// sharing returns the revision that determines how a service shares its volumes, or nil if it does not.
func (b *board) sharing(serviceID string) *revisionInfo {
	s := b.services[serviceID]
	if s == nil || s.service == nil || s.service.PendingDelete || s.service.Spec.Labels[state.LabelStack] == "" {
		return nil
	}
	r := s.revision()
	if r == nil || !b.followsVolumes(r) ||
		!state.RunsOnce(s.service) && (len(r.projectVolumes) == 0 || global(s.service)) {
		return nil
	}
	if p := r.Spec.Placement; p != nil && len(p.Constraints)+len(p.Preferences) > 0 {
		return nil
	}
	return r
}

// sharers returns the services that share data with one that has revision r: first those that use one of its volumes,
// and then those that share volumes with these. Among those with the same volume, the ones that write to it come first,
// and then the oldest.
func (b *board) sharers(r *revisionInfo) []sharer {
	if b.sharing(r.ServiceID) == nil {
		return nil
	}
	type volume struct{ stack, name string }
	found, seen, asked := []sharer{{rev: r}}, set{r.ServiceID: {}}, map[volume]struct{}{}
	makers := map[string]string{}
	for i := 0; i < len(found); i++ {
		at := found[i].rev
		for _, name := range slices.Concat(at.volumes, b.linkedVolumes(at)) {
			maker, known := makers[name]
			if !known {
				maker = b.makerOf(name)
				makers[name] = maker
			}
			v := volume{b.stackOfVolume(at, name, maker), name}
			if _, done := asked[v]; done {
				continue
			}
			asked[v] = struct{}{}
			var next []sharer
			for id := range b.servicesByVolume[name] {
				if _, known := seen[id]; known {
					continue
				}
				o := b.sharing(id)
				if o != nil && slices.Contains(o.volumes, name) && b.stackOfVolume(o, name, maker) == v.stack {
					seen[id] = struct{}{}
					next = append(next, sharer{o, name})
				}
			}
			slices.SortFunc(next, func(x, y sharer) int { return b.compareSharers(x.rev, y.rev, name) })
			found = append(found, next...)
		}
	}
	return found[1:]
}

// stackOfVolume returns the stack whose volume a service refers to: its own if that declares the volume, and otherwise
// (external) the stack that does.
func (b *board) stackOfVolume(r *revisionInfo, volume, maker string) string {
	if r.declares(volume) {
		return b.stackOf(r)
	}
	return maker
}

// makerOf returns the first stack that creates a volume with a name, or "".
func (b *board) makerOf(volume string) string {
	var first *revisionInfo
	for id := range b.servicesByVolume[volume] {
		r := b.sharing(id)
		if r != nil && slices.Contains(r.volumes, volume) && r.declares(volume) &&
			(first == nil || b.compareAge(r, first) < 0) {
			first = r
		}
	}
	if first == nil {
		return ""
	}
	return b.stackOf(first)
}

func (b *board) compareSharers(x, y *revisionInfo, volume string) int {
	if writes := x.writes(volume); writes != y.writes(volume) {
		if writes {
			return -1
		}
		return 1
	}
	return b.compareAge(x, y)
}

func (b *board) compareAge(x, y *revisionInfo) int {
	return cmp.Or(b.services[x.ServiceID].service.CreatedAt.Compare(b.services[y.ServiceID].service.CreatedAt),
		cmp.Compare(x.ServiceID, y.ServiceID))
}

func (b *board) stackOf(r *revisionInfo) string {
	return b.services[r.ServiceID].service.Spec.Labels[state.LabelStack]
}

// declares reports whether a volume belongs to the stack. Stacks label their own volumes, but not external ones.
func (i *revisionInfo) declares(volume string) bool {
	return slices.ContainsFunc(i.Spec.ContainerSpec.Mounts, func(m mount.Mount) bool {
		return m.Source == volume && m.VolumeOptions != nil && m.VolumeOptions.Labels[state.LabelStack] != ""
	})
}

func (i *revisionInfo) writes(volume string) bool {
	return slices.ContainsFunc(i.Spec.ContainerSpec.Mounts,
		func(m mount.Mount) bool { return m.Source == volume && !m.ReadOnly })
}

// follow adds a revision's volumes to the index of services by volume.
func (b *board) follow(r *revisionInfo) {
	for _, name := range r.volumes {
		if strings.Contains(name, "{{") {
			continue // each task has its own volume
		}
		addTo(b.servicesByVolume, name, r.ServiceID)
	}
}

// unfollow removes a deleted revision from the index.
func (b *board) unfollow(s *serviceInfo, r *revisionInfo) {
	if r == nil {
		return
	}
	for _, name := range r.volumes {
		used := false
		for _, o := range s.revisions {
			used = used || slices.Contains(o.volumes, name)
		}
		if !used {
			removeFrom(b.servicesByVolume, name, r.ServiceID)
		}
	}
}
