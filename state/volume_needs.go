package state

import (
	"slices"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// VolumeNeed says that the swarm needs a volume of a node, so that no prune may remove it.
type VolumeNeed struct {
	Name string `json:"Name"`
	// AwaitedBy has the IDs of the services whose tasks must not start on the node without the volume's files.
	AwaitedBy []string `json:"AwaitedBy,omitempty"`
}

// VolumeNeeds returns the needs for those of a node's volumes that have any. The node need not have reported them yet.
func VolumeNeeds(v View, n *Node, names []string) (needs []VolumeNeed) {
	users, ofSets := NewVolumeUsers(v, n), setVolumes(v, n)
	for _, name := range names {
		services := users.Of(name)
		if len(services) == 0 && !slices.Contains(ofSets, name) {
			continue
		}

		need := VolumeNeed{Name: name}
		for _, s := range services {
			if users.awaits(s, name) {
				need.AwaitedBy = append(need.AwaitedBy, s.ID)
			}
		}
		needs = append(needs, need)
	}

	return needs
}

// NeededVolumes returns the names that a prune on a node has to keep, including those that it has not reported yet.
func NeededVolumes(v View, n *Node) []string {
	users, names := NewVolumeUsers(v, n), setVolumes(v, n)
	for name := range users.byName {
		names = append(names, name)
	}
	for _, x := range n.Volumes {
		if len(users.Of(x.Name)) > 0 {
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

// VolumeUsers knows which services have data in the volumes of one node. That does not depend on containers: a service
// may be stopped, scaled down, or waiting.
type VolumeUsers struct {
	view View
	node *Node
	// byName has the data in volumes with plain names, and templated the rest.
	byName    map[string][]serviceData
	templated []serviceData
}

type serviceData struct {
	Data
	service *Service
}

// NewVolumeUsers indexes the data that the services in a view have on a node.
func NewVolumeUsers(v View, n *Node) VolumeUsers {
	u := VolumeUsers{view: v, node: n, byName: map[string][]serviceData{}}
	for _, s := range v.Services() {
		if s.PendingDelete {
			continue
		}

		for _, d := range DataOf(&s.Spec, n.Paths) {
			if strings.Contains(d.Volume, "{{") {
				u.templated = append(u.templated, serviceData{d, s})
			} else if d.Volume != "" {
				u.byName[d.Volume] = append(u.byName[d.Volume], serviceData{d, s})
			}
		}
	}

	return u
}

// Of returns the services that mount a volume, regardless of who created it, or that may have left files in it.
func (u VolumeUsers) Of(name string) (services []*Service) {
	if s := u.creator(name); s != nil {
		services = append(services, s)
	}
	for _, d := range u.dataIn(name) {
		if !slices.Contains(services, d.service) {
			services = append(services, d.service)
		}
	}
	return services
}

// creator returns the service for which a volume was created, if it still exists and no spec can name the volume: an
// unnamed one, which may have been changed since the node's report, or one from a template.
func (u VolumeUsers) creator(name string) *Service {
	x := u.node.Volume(name)
	if x == nil {
		return nil
	}

	s := u.view.ServiceByName(x.Service)
	if s == nil || s.PendingDelete {
		return nil
	}

	hasTemplate := slices.ContainsFunc(u.templated, func(d serviceData) bool { return d.service == s })
	if !hasTemplate && !IsKept(name) {
		return nil
	}
	return s
}

// dataIn returns the data that new tasks of services would find in a volume.
func (u VolumeUsers) dataIn(name string) []serviceData {
	all := slices.Clone(u.byName[name])
	for _, d := range u.templated {
		if u.expandsTo(d, name) {
			all = append(all, d)
		}
	}
	return all
}

var digits = lazyregexp.New(`[0-9]+`)

// expandsTo reports whether a template gives a name on this node, in any slot.
func (u VolumeUsers) expandsTo(d serviceData, name string) bool {
	s, n := d.service, u.node

	return slices.ContainsFunc(append(digits.FindAllString(name, -1), "0"), func(number string) bool {
		slot, _ := strconv.Atoi(number) // one that is too large is no slot
		t := &Task{ServiceID: s.ID, ServiceName: s.Spec.Name, NodeID: n.ID, Slot: slot}
		expanded, err := NewPlaceholders(t, s.Spec.Labels, n.Description.Hostname, n.Description.Platform).
			Expand(d.Volume)
		return err == nil && expanded == name
	})
}

// awaits reports whether the swarm has recorded a service's own data in a volume of the node. A duplicate that the
// service does not use is not awaited, so users can remove it with their engine's command.
func (u VolumeUsers) awaits(s *Service, name string) bool {
	n := u.node
	_, acceptsLoss := WaitForUnnamed(&s.Spec)
	isCache := acceptsLoss && s.Spec.Labels[LabelVolumeWait] == "" // with the label, the node counts the time
	isOwn := func(d serviceData) bool { return d.service == s && d.IsOwn() && (d.Kind != DataUnnamed || !isCache) }
	if n.Volume(name) == nil || !slices.ContainsFunc(u.dataIn(name), isOwn) {
		return false
	}
	if wait, limited := VolumeWait(s); limited && wait <= 0 {
		return false
	}

	isRecord := func(r Claim) bool { return r.Service == s.Spec.Name && r.Name == name }
	if s.Mode().PerNode() || n.usedBy(s.Spec.Name, name) || slices.ContainsFunc(n.Claims, isRecord) {
		return true
	}

	return !slices.ContainsFunc(u.view.Nodes(), func(other *Node) bool {
		x := other.Volume(name)
		return other.ID != n.ID && x != nil && !x.Unchanged
	})
}

// HasSnapshots reports whether the set is known to have a snapshot in any place.
func (s *VolumeSet) HasSnapshots() bool {
	return slices.ContainsFunc(s.Copies, func(c VolumeCopy) bool { return c.Snapshot != "" })
}
