package state

import (
	"path"
	"slices"
	"strings"
)

// Usage is the Inventory of a view together with its services. The inventory has claims by name, and they outlast what
// a spec mounts. Usage says what they mean for the services as they are now. It never changes.
type Usage struct {
	*Inventory
	view View
	// services are those that are not being deleted.
	services []*Service
	// hasPaths and memberships are by the service's name: whether a node reports a DataPath of it, and the sets that
	// have it among their Users.
	hasPaths    map[string]bool
	memberships map[string][]membership
	// keptSets are the sets that treat kept volumes like named ones.
	keptSets []*VolumeSet
}

type membership struct {
	set  *VolumeSet
	slot int
}

// NewUsage returns the usage of a view.
func NewUsage(v View) *Usage {
	u := &Usage{
		Inventory: NewInventory(v), view: v, hasPaths: map[string]bool{}, memberships: map[string][]membership{},
	}
	u.services = slices.DeleteFunc(v.Services(), func(s *Service) bool { return s.PendingDelete })

	for _, n := range u.nodes {
		for _, p := range n.Paths {
			u.hasPaths[p.Service] = true
		}
	}

	for _, set := range v.VolumeSets() {
		for _, user := range set.Users {
			u.memberships[user.Service] = append(u.memberships[user.Service], membership{set, user.Slot})
		}
		if !set.Unnamed && !set.InPlace && slices.ContainsFunc(set.Volumes, IsKept) {
			u.keptSets = append(u.keptSets, set)
		}
	}

	return u
}

// Use is the Data that one slot of a service has on a node. Its Slot is always set, and its templates are filled in.
type Use struct {
	Data
	Service *Service
}

// UsesOf returns the data that a task in a slot would have on a node.
func UsesOf(s *Service, slot int, n *Node) (all []Use) {
	task := &Task{ServiceID: s.ID, ServiceName: s.Spec.Name, Slot: slot, NodeID: n.ID}
	names := NewPlaceholders(task, s.Spec.Labels, n.Description.Hostname, n.Description.Platform)

	for _, d := range DataOf(&s.Spec, n.Paths) {
		isKept := d.Kind == DataUnnamed || d.Kind == DataCache
		if isKept && d.Slot != slot {
			continue
		}
		d.Slot = slot

		if source := d.Volume + d.Path; strings.Contains(source, ".Task.ID") || strings.Contains(source, ".Task.Name") {
			d.Kind = DataDropped // no later task gets it
		}

		// A task with a broken template is rejected, and so has no data.
		d.Volume, _ = names.Expand(d.Volume)
		if expanded, _ := names.Expand(d.Path); expanded != "" {
			d.Path = path.Clean(expanded)
		}

		all = append(all, Use{d, s})
	}

	return all
}

// Choice returns what the swarm's backup does with the data, as far as this service decides that.
func (use Use) Choice() BackupChoice { return use.Backup(use.Service.Spec.Labels) }

// NodesWithData returns the nodes whose volume of this name has been written to, including former holders.
func (inv *Inventory) NodesWithData(volume string) (nodes []*Node) {
	for _, h := range inv.Named(volume) {
		if h.Volume != nil && !h.Volume.Unchanged {
			nodes = append(nodes, h.Node)
		}
	}
	return nodes
}
