package locality

import (
	"cmp"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// A record of a volume that all replicas share is written when a task gets its node. It lasts as long as the volume,
// even without the service. A record of a slot is written when a task has used the data. It lasts until the slot runs
// elsewhere, and for a service without state.LabelVolumePlacement only as long as that task is in the history: records
// do not change where such a service is placed.

// TaskChanged marks the nodes whose records may change because a task was added, changed or deleted.
func (m *Map) TaskChanged(t *state.Task) {
	if t.NodeID == "" || t.Slot == 0 {
		return
	}
	if len(m.recorded) > 0 {
		m.markRecorded(owner{t.ServiceName, t.Slot})
		m.markRecorded(owner{service: t.ServiceName})
	}
	_, hasPaths := m.nodesWithPaths[t.NodeID]
	r := m.spec(t)
	hasVolumes := r != nil && len(r.volumes) > 0
	if hasPaths || hasVolumes {
		m.stale[t.NodeID] = struct{}{}
	}
}

func (m *Map) markRecorded(of owner) {
	for id := range m.recorded[of] {
		m.stale[id] = struct{}{}
	}
}

// serviceChanged marks the nodes whose records may depend on a service's labels.
func (m *Map) serviceChanged(s *state.Service) {
	for of := range m.recorded {
		if of.service == s.Spec.Name {
			m.markRecorded(of)
		}
	}
	if len(state.LocalVolumes(s.Spec.TaskTemplate.ContainerSpec)) > 0 || len(m.nodesWithPaths) > 0 {
		for _, t := range m.tasks.Live(s.ID) {
			m.TaskChanged(t)
		}
	}
}

// Changes returns the nodes whose records have to change, with the new records. The caller stores them, and passes
// them to SetNode.
func (m *Map) Changes() []*state.Node {
	changed := map[string]*state.Node{}
	edit := func(id string) *state.Node {
		if changed[id] == nil {
			changed[id] = new(*m.nodes[id])
		}
		return changed[id]
	}
	m.recordUsedDuplicates(edit)
	for id := range m.stale {
		n := m.nodes[id]
		if n == nil {
			continue
		}
		if records := m.recordsOf(n); !slices.Equal(records, n.Claims) {
			edit(id).Claims = records
		}
	}
	clear(m.stale)
	var nodes []*state.Node
	for _, id := range sorted(changed) {
		nodes = append(nodes, changed[id])
	}
	return nodes
}

// recordsOf returns the records that a node should have.
func (m *Map) recordsOf(n *state.Node) (records []state.Claim) {
	for _, old := range n.Claims {
		if m.stands(n, old) {
			records = append(records, old)
		}
	}
	seen := map[*Spec]bool{}
	for t := range m.tasks.On(n.ID) {
		s, r := m.services[t.ServiceID], m.spec(t)
		if s == nil || r == nil || s.PendingDelete {
			continue
		}
		if t.Slot == 0 || !m.waits(s.ID) {
			continue
		}
		if m.Shares(r) && !seen[r] {
			seen[r] = true
			records = append(records, m.sharedRecords(n, s, r)...)
		}
		if last := m.lastDiskUser(t); last != nil && last.ID == t.ID && !t.Hook {
			records = append(records, m.slotRecords(n, r, t)...)
		}
	}
	slices.SortFunc(records, func(a, b state.Claim) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.Kind, b.Kind),
			cmp.Compare(a.Name, b.Name))
	})
	return slices.Compact(records)
}

// sharedRecords returns the records of the shared volumes that a service uses on this node, and on no other.
func (m *Map) sharedRecords(n *state.Node, s *state.Service, r *Spec) (records []state.Claim) {
	for _, name := range r.plain {
		if at := m.runsWith(s.ID, name); len(at) == 1 && at[0].Node == n {
			records = append(records, state.Claim{Service: s.Spec.Name, Name: name})
		}
	}
	return records
}

// runsWith returns the nodes on which live tasks of a service mount a volume.
func (m *Map) runsWith(serviceID, volume string) (at []Place) {
	for _, t := range m.tasks.Live(serviceID) {
		n, r := m.nodes[t.NodeID], m.spec(t)
		mounts := r != nil && slices.Contains(r.plain, volume)
		if n != nil && mounts && !onNode(at, n) {
			at = append(at, Place{n, volume, t.ServiceName})
		}
	}
	return at
}

// slotRecords returns the records of the data that a task has on its node, apart from shared volumes.
func (m *Map) slotRecords(n *state.Node, r *Spec, t *state.Task) (records []state.Claim) {
	add := func(kind state.PathKind, name string) {
		records = append(records, state.Claim{Service: t.ServiceName, Slot: t.Slot, Kind: kind, Name: name})
	}
	own := r
	if m.Shares(r) {
		own = r.templates()
	}
	for _, template := range own.volumes {
		if name := m.VolumeName(template, n, t); data(n, name) != nil {
			add("", name)
		}
	}
	for _, p := range n.Paths {
		if m.usesPath(n, r, t, p) {
			add(p.Kind, p.Path)
		}
	}
	return records
}

// lastDiskUser returns the last task that may have used the data of a task's slot, or nil.
func (m *Map) lastDiskUser(t *state.Task) *state.Task {
	for _, user := range slices.Backward(m.tasks.DiskUsers(t)) {
		if state.TouchedDisk(user) {
			return user
		}
	}
	return nil
}

// stands reports whether a record still holds although no task on the node may confirm it.
func (m *Map) stands(n *state.Node, record state.Claim) bool {
	s := m.view.ServiceByName(record.Service)
	if s != nil {
		s = m.services[s.ID]
	}
	removed := s == nil || s.PendingDelete
	if record.Slot == 0 {
		if removed {
			return data(n, record.Name) != nil
		}
		if at := m.runsWith(s.ID, record.Name); len(at) > 0 {
			return m.isShared(s.ID) && onNode(at, n)
		}
		return m.isShared(s.ID) && n.Volume(record.Name) != nil
	}
	if removed || s.Spec.Labels[state.LabelVolumePlacement] == "" || !m.waits(s.ID) {
		return false
	}
	if m.lastDiskUser(&state.Task{ServiceID: s.ID, Slot: record.Slot}) != nil {
		return false // the records follow that task
	}
	if record.Kind == "" {
		return data(n, record.Name) != nil
	}
	return slices.ContainsFunc(n.Paths, func(p state.DataPath) bool {
		ofSlot := p.Kind == state.PathDirectory || (p.KeptFor(&s.Spec) && p.Slot == record.Slot)
		return p.Kind == record.Kind && p.Path == record.Name && ofSlot
	})
}

// recordedNode returns the node that has a record, or nil.
func (m *Map) recordedNode(record state.Claim) *state.Node {
	for _, id := range sorted(m.recorded[owner{record.Service, record.Slot}]) {
		if slices.Contains(m.nodes[id].Claims, record) {
			return m.nodes[id]
		}
	}
	return nil
}

// recordedVolumes returns the node on which the records have all named volumes of a task's slot, or none.
func (m *Map) recordedVolumes(r *Spec, t *state.Task) []Place {
	for _, id := range sorted(m.recorded[owner{t.ServiceName, t.Slot}]) {
		n := m.nodes[id]
		missing := func(template string) bool {
			name := m.VolumeName(template, n, t)
			followsWriter := !r.writes(template) && !r.declares(template)
			return followsWriter || m.wasLost(name) ||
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
	for _, id := range sorted(m.recorded[owner{t.ServiceName, t.Slot}]) {
		n := m.nodes[id]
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
