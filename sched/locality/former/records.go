package former

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// lastDiskUser returns the last task that may have used the data of a task's slot, or nil.
func (m *Map) lastDiskUser(t *state.Task) *state.Task {
	for _, user := range slices.Backward(m.tasks.DiskUsers(t)) {
		if state.TouchedDisk(user) {
			return user
		}
	}
	return nil
}

// recordedNode returns the only node that has a claim, or nil.
func (m *Map) recordedNode(claim state.Claim) *state.Node {
	all := slices.DeleteFunc(m.inventory.SlotClaims(claim.Service, claim.Slot),
		func(c state.NodeClaim) bool { return c.Claim != claim })
	if len(all) != 1 {
		return nil
	}
	return all[0].Node
}

// recordedNodes returns the nodes with claims of a task's slot, if its service is placed by them.
func (m *Map) recordedNodes(t *state.Task) (nodes []*state.Node) {
	if s := m.services[t.ServiceID]; s == nil || s.Spec.Labels[state.LabelVolumePlacement] == "" || t.Slot == 0 {
		return nil
	}
	for _, c := range m.inventory.SlotClaims(t.ServiceName, t.Slot) {
		nodes = append(nodes, c.Node)
	}
	return slices.Compact(nodes)
}

// recordedVolumes returns the node on which the records have all named volumes of a task's slot, or none.
func (m *Map) recordedVolumes(r *Spec, t *state.Task) []Place {
	for _, n := range m.recordedNodes(t) {
		missing := func(template string) bool {
			name := m.VolumeName(template, n, t)
			followsWriter := !r.writes(template) && !r.declares(template)
			return followsWriter || m.wasLost(name) || data(n, name) == nil ||
				!slices.Contains(n.Claims, state.Claim{Service: t.ServiceName, Slot: t.Slot, Name: name})
		}
		if !slices.ContainsFunc(r.volumes, missing) {
			return []Place{{Node: n, Volume: m.VolumeName(r.volumes[0], n, t)}}
		}
	}
	return nil
}

func (m *Map) wasLost(volume string) bool {
	return slices.ContainsFunc(m.cluster.LostVolumes, func(l state.LostVolume) bool { return l.Name == volume })
}

// recordedPath returns the node on which the records have a directory or kept volume of a task's slot.
func (m *Map) recordedPath(r *Spec, t *state.Task) pathTie {
	for _, n := range m.recordedNodes(t) {
		p, found := m.pathOn(n, r, t)
		record := state.Claim{Service: t.ServiceName, Slot: t.Slot, Kind: p.Kind, Name: p.Path}
		if found && slices.Contains(n.Claims, record) {
			return m.tieTo(n, t, p)
		}
	}
	return pathTie{}
}

// recordUsedDuplicates notes which duplicate each single task writes to (Node.UsedDuplicates), because the service's
// tasks are forgotten when it is removed or scaled to 0. edit returns the next version of a node.
func (m *Map) recordUsedDuplicates(edit func(id string) *state.Node) {
	for _, name := range sorted(m.duplicateVolumes) {
		for _, id := range m.Mounters(name) {
			writer := m.writerOf(id, name)
			if writer == nil {
				continue
			}
			use := state.UsedDuplicate{Volume: name, Service: writer.ServiceName}
			for _, c := range m.nodesWith(name) {
				used := c.Node.ID == writer.NodeID
				if slices.Contains(c.Node.UsedDuplicates, use) != used {
					setUse(edit(c.Node.ID), use, used)
				}
			}
		}
	}
}

// writerOf returns the task with which a single service has written to a volume, or nil.
func (m *Map) writerOf(serviceID, volume string) *state.Task {
	if !m.Single(serviceID) {
		return nil
	}
	live := m.tasks.Live(serviceID)
	if len(live) == 0 {
		return nil
	}
	t, r := live[0], m.spec(live[0])
	writes := r != nil && r.writes(volume)
	if !writes || !state.TouchedDisk(t) || data(m.nodes[t.NodeID], volume) == nil {
		return nil
	}
	return t
}

func setUse(n *state.Node, use state.UsedDuplicate, used bool) {
	isUse := func(o state.UsedDuplicate) bool { return o == use }
	n.UsedDuplicates = slices.DeleteFunc(slices.Clone(n.UsedDuplicates), isUse)
	if used {
		n.UsedDuplicates = append(n.UsedDuplicates[max(0, len(n.UsedDuplicates)+1-state.MaxVolumes):], use)
	}
}
