package state

import (
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// VolumeNeed says that the swarm needs a volume of a node, so that no prune may remove it.
type VolumeNeed struct {
	Name string `json:"Name"`
	// AwaitedBy has the IDs of the services whose tasks must not start on the node without the volume's files.
	AwaitedBy []string `json:"AwaitedBy,omitempty"`
}

// VolumeNeeds returns the needs for those of a node's volumes that have any. The node need not have reported them yet.
func (u *Usage) VolumeNeeds(n *Node, names []string) (needs []VolumeNeed) {
	ofSets := setVolumes(u.view, n)
	for _, name := range names {
		services := u.ServicesIn(n, name)
		if len(services) == 0 && !slices.Contains(ofSets, name) {
			continue
		}

		need := VolumeNeed{Name: name}
		for _, s := range services {
			if u.isAwaitedBy(u.Find(n.ID, name), s) {
				need.AwaitedBy = append(need.AwaitedBy, s.ID)
			}
		}
		needs = append(needs, need)
	}

	return needs
}

// NeededVolumes returns the names that a prune on a node has to keep, including those that it has not reported yet.
func (u *Usage) NeededVolumes(n *Node) []string {
	names := setVolumes(u.view, n)
	for _, s := range u.services {
		for _, d := range DataOf(&s.Spec, n.Paths) {
			if d.Volume != "" && !hasPlaceholder(d.Volume) {
				names = append(names, d.Volume)
			}
		}
	}
	for _, x := range n.Volumes {
		if len(u.ServicesIn(n, x.Name)) > 0 {
			names = append(names, x.Name)
		}
	}

	slices.Sort(names)
	return slices.Compact(names)
}

// setVolumes returns the volumes of the sets that may come to a node, and the forks on it.
func setVolumes(v View, n *Node) (names []string) {
	for _, s := range v.VolumeSets() {
		if !s.InPlace || slices.Contains(s.Nodes(), n.ID) {
			names = append(names, s.Volumes...)
		}
		for _, f := range s.Forks {
			if f.Node == n.ID {
				names = append(names, f.Volume)
			}
		}
	}
	return names
}

// ServicesIn returns the services that would mount a node's volume, with or without a claim, or that may have left
// files in it: a volume that is unnamed or named by a template stays with the service that it was created for.
func (u *Usage) ServicesIn(n *Node, name string) (services []*Service) {
	h := u.Find(n.ID, name)
	for _, s := range u.services {
		isCreator := h.Service == s.Spec.Name
		hasTemplate := mountsVolume(s, hasPlaceholder)
		mayMount := isCreator || hasTemplate || mountsVolume(s, func(source string) bool { return source == name })

		hasLeftFiles := isCreator && (hasTemplate || IsKept(name))
		if hasLeftFiles || (mayMount && len(usesIn(s, n, name, h.Slot)) > 0) {
			services = append(services, s)
		}
	}
	return services
}

func hasPlaceholder(text string) bool { return strings.Contains(text, "{{") }

func mountsVolume(s *Service, matches func(source string) bool) bool {
	c := s.Spec.TaskTemplate.ContainerSpec
	return c != nil &&
		slices.ContainsFunc(c.Mounts, func(m mount.Mount) bool { return m.Type != mount.TypeBind && matches(m.Source) })
}

var digits = lazyregexp.New(`[0-9]+`)

// usesIn returns the uses of a node's volume by the first slot of a service that has any. It tries the slot that the
// volume was created for, and those that its name may contain.
func usesIn(s *Service, n *Node, name string, createdFor int) []Use {
	slots := []int{createdFor, 0}
	for _, number := range digits.FindAllString(name, -1) {
		slot, _ := strconv.Atoi(number) // one that is too large is no slot
		slots = append(slots, slot)
	}

	for _, slot := range slots {
		uses := slices.DeleteFunc(UsesOf(s, slot, n), func(use Use) bool { return use.Volume != name })
		if len(uses) > 0 {
			return uses
		}
	}
	return nil
}

// isAwaitedBy reports whether a volume has a service's own data, which its tasks wait for. A duplicate that the service
// does not claim is not awaited, so users can remove it with their engine's command.
func (u *Usage) isAwaitedBy(h Holding, s *Service) bool {
	wait, limited := VolumeWait(s)
	if h.Volume == nil || (limited && wait <= 0) {
		return false
	}

	_, acceptsLoss := WaitForUnnamed(&s.Spec)
	isCache := acceptsLoss && s.Spec.Labels[LabelVolumeWait] == "" // with the label, the node counts the time
	isOwn := func(use Use) bool { return use.IsOwn() && (use.Kind != DataUnnamed || !isCache) }
	if !slices.ContainsFunc(usesIn(s, h.Node, h.Name, h.Slot), isOwn) {
		return false
	}

	isClaimed := slices.ContainsFunc(u.Claimants(h), func(c Claim) bool { return c.Service == s.Spec.Name })
	isDuplicate := slices.ContainsFunc(u.NodesWithData(h.Name), func(n *Node) bool { return n != h.Node })
	return isClaimed || !isDuplicate
}

// HasSnapshots reports whether the set is known to have a snapshot in any place.
func (s *VolumeSet) HasSnapshots() bool {
	return slices.ContainsFunc(s.Copies, func(c VolumeCopy) bool { return c.Snapshot != "" })
}
