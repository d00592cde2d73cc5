package locality

import (
	"cmp"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// tieTo returns the tie of a task to a node's path. It is loose unless the task would miss files from there.
func (m *Map) tieTo(n *state.Node, t *state.Task, p state.DataPath) pathTie {
	return pathTie{node: n, path: p, loose: !m.holdsBack(n, t, p)}
}

// holdsBack reports whether a node's directory or kept volume has data for which a task waits.
func (m *Map) holdsBack(n *state.Node, t *state.Task, p state.DataPath) bool {
	if p.Kind == state.PathDirectory {
		return !p.Unused
	}

	spec := &m.services[t.ServiceID].Spec
	return p.KindFor(spec) == state.DataUnnamed || p.IsUnreported(spec, n)
}

// lostKept returns the tie of a task whose kept volume was on a removed node. It is zero if there is no such volume, or
// the slot has got a newer one since.
func (m *Map) lostKept(r *Spec, t *state.Task) pathTie {
	s := m.services[t.ServiceID]
	if _, limited := state.WaitForUnnamed(&s.Spec); limited || !state.KeepsUnnamed(s.Spec.Labels) || !t.GetsKept() {
		return pathTie{}
	}

	for _, h := range slices.Backward(m.inventory.Lost()) {
		l := h.Lost
		isOwn := state.IsKeptBy(l.Name, t.ServiceName, t.Slot) && !s.CreatedAt.After(l.Removed)
		if !isOwn || state.IsRenewedAfter(s.Spec.Labels, l.Removed) || slices.Contains(m.Volumes(r, t), l.Name) {
			continue
		}

		for _, kept := range m.inventory.CreatedFor(t.ServiceName, t.Slot) {
			replacesIt := kept.Name == l.Name || kept.Created.Unix() > l.Removed.Unix()
			if kept.Kind == state.PathKept && replacesIt && m.usesPath(kept.Node, r, t, *kept.Path) {
				return m.tieTo(kept.Node, t, *kept.Path)
			}
		}

		back := "let that machine join again"
		if m.hasCopy(l.Name) {
			back = "`meshswarm volume restore " + l.Name + "` brings it back"
		}
		return pathTie{
			path: state.DataPath{Kind: state.PathKept, Volume: l.Name},
			hold: reason.Sprintf("waits for its volume %s, which was on the removed node %s: %s; to start without "+
				"it, run `meshswarm volume rm --force %[1]s`", l.Name, l.Node, back),
		}
	}
	return pathTie{}
}

// hasCopy reports whether a volume can be restored without its node.
func (m *Map) hasCopy(volume string) bool {
	s := m.view.VolumeSetOf(volume)
	return s != nil && slices.ContainsFunc(s.Places(), func(id string) bool { return s.Copy(id).Snapshot != "" })
}

// keptRemedy says what a user can do for a task that waits without limit for the node with its kept volume.
func (m *Map) keptRemedy(at pathTie, s *state.Service) string {
	var remedy string
	switch volume := at.path.Volume; {
	case at.node.Answers() && at.node.Leaving:
	case at.node.Answers():
		remedy = "; `meshswarm volume move " + volume + " --to NODE` moves them"
	case m.hasCopy(volume):
		remedy = "; `meshswarm volume restore " + volume + "` continues from the newest copy"
	}

	if policy, _ := state.ParseCopyPolicy(s.Spec.Labels); policy.Active() { // it cannot have that label
		return remedy + "; to start without them, deploy it with --renew-anon-volumes"
	}
	return remedy + "; to start it elsewhere without them, set the service label " + state.LabelVolumeWait + "=0s"
}

// isNeeded reports whether a task never starts without its path.
func (at pathTie) isNeeded(s *state.Service) bool {
	_, limited := at.wait(s)
	return !limited && !at.loose && (at.node != nil || !at.hold.Empty())
}

// apartFrom returns the tie of a task that needs a path, and whose named volume is on another node.
func (at pathTie) apartFrom(volume Location) pathTie {
	if at.path.Kind == state.PathDirectory {
		at.hold = reason.Sprintf("waits because its directory %s is on %s, and its volume %s on %s: bring the volume "+
			"with `meshswarm volume move %[3]s --to %[2]s`", reason.Private(at.path.Path), at.node.Name(),
			volume.Volume, volume.Node.Name())
		return at
	}

	at.hold = reason.Sprintf("waits for its volume %s to follow volume %s from node %s to %s", at.path.Volume,
		volume.Volume, at.node.Name(), volume.Node.Name())
	return at
}

// besideSet returns the tie of a task with volumes in a set. The task waits if it needs a path that is not on the set's
// holder.
func (m *Map) besideSet(r *Spec, t *state.Task, set Tie) Tie {
	s := m.services[t.ServiceID]
	if s == nil || t.NodeID != "" || !set.Hold.Empty() {
		return set
	}

	at := m.pathTie(r, t)
	isWithSet := at.node == set.Locations[0].Node || slices.Contains(m.Volumes(r, t), at.path.Volume)
	switch {
	case isWithSet, !at.isNeeded(s), at.path.IsCacheFor(r.Spec.ContainerSpec):
		return set
	case at.hold.Empty():
		at = at.apartFrom(set.Locations[0])
	}
	return m.tie(at, s)
}

// besideRestored returns the tie of a task whose data in place was restored on another node. The task waits until the
// kept volumes that it needs are there, too.
func (m *Map) besideRestored(r *Spec, t *state.Task, restored Tie) Tie {
	s := m.services[t.ServiceID]
	if s == nil || !restored.Hold.Empty() {
		return restored
	}

	if hold := m.awaitsUnnamed(t); hold.Exists() && hold.Wait == 0 {
		return hold
	}
	if lost := m.withLostDirectory(r, t, m.lostKept(r, t)); !lost.hold.Empty() {
		return m.tie(lost, s)
	}

	to := restored.Locations[0].Node
	for _, set := range m.sets {
		if set.MovesWith(t) && set.Holder != to.ID && set.IsAwaitedBy(&s.Spec) && !m.nodes[set.Holder].Answers() {
			return awaitsRestore(set)
		}
	}
	return restored
}

// awaitsUnnamed holds a task back while the kept volumes of its slot are moving, or may have to.
func (m *Map) awaitsUnnamed(t *state.Task) Tie {
	for _, s := range m.sets {
		if !s.MovesWith(t) {
			continue
		}

		holder := m.nodes[s.Holder]
		_, restored := m.view.Cluster().Restored()
		isMoving := s.Change != nil || (s.Arriving && holder.Answers())
		switch {
		case s.HasOnlyCaches(holder) && !isMoving:
		case !s.Open():
			return Tie{Hold: m.whyClosed(s, s.Volumes[0])}
		case restored && s.Policy.Active() && !holder.Answers():
			return awaitsRestore(s)
		case m.vanishedFrom(s, t) != "":
			return Tie{Hold: whyVanished(m.vanishedFrom(s, t), holder)}
		case s.Change != nil && !s.Change.ByHand:
			return Tie{Hold: m.whyChanging(s, s.Volumes[0])}
		case s.Failed() && holder.Answers() && holder.Spec.Availability == swarm.NodeAvailabilityDrain:
			return Tie{Hold: reason.Sprintf("waits for another attempt to move its volume %s off node %s: %s",
				s.Volumes[0], holder.Name(), s.Reasons.Of(s.Last.Err))}
		}
	}
	return m.awaitsExamination(t)
}

func awaitsRestore(s *state.VolumeSet) Tie {
	return Tie{Hold: reason.Sprintf("waits for its volume %s: `meshswarm volume restore %[1]s` brings it back from "+
		"the backup", s.Volumes[0])}
}

// vanishedFrom returns a volume of an unnamed set that its holder no longer has, and that a task waits for, or "".
func (m *Map) vanishedFrom(s *state.VolumeSet, t *state.Task) string {
	holder, service := m.nodes[s.Holder], m.services[t.ServiceID]
	if !holder.Answers() || service == nil || !s.IsAwaitedBy(&service.Spec) {
		return ""
	}

	for _, name := range s.Volumes {
		if holder.Volume(name) == nil {
			return name
		}
	}
	return ""
}

// awaitsExamination holds back the successor of a task that has to leave its node, until the node has looked into the
// task's kept volumes. Some programs write their data only when they stop.
func (m *Map) awaitsExamination(t *state.Task) Tie {
	s, r := m.services[t.ServiceID], m.spec(t)
	if s == nil || r == nil || !t.GetsKept() {
		return Tie{}
	}

	for _, c := range m.inventory.SlotClaims(t.ServiceName, t.Slot) {
		if c.Kind != state.PathKept || t.Slot == 0 || !m.waits(s.ID) {
			continue
		}

		n := c.Node
		set, _ := m.NamedSetOf(r, t)
		heldElsewhere := set != nil && set.Holder != n.ID
		leaves := heldElsewhere || n.Spec.Availability == swarm.NodeAvailabilityDrain || m.stopsWithNode(n, t)
		if !leaves || n.Status.State != swarm.NodeStateReady {
			continue
		}

		for _, h := range m.inventory.Claimed(c) {
			if p := *h.Path; p.Provisional && m.usesPath(n, r, t, p) && !p.IsCacheFor(r.Spec.ContainerSpec) {
				hold := reason.Sprintf("waits until node %s has looked for files in %s", n.Name(), p.Path)
				return Tie{Hold: hold, Wait: state.UnnamedWait + stopGrace(r)}
			}
		}
	}
	return Tie{}
}

// stopsWithNode reports whether a node is shutting down, and stops the predecessor of t without waiting for t to run.
func (m *Map) stopsWithNode(n *state.Node, t *state.Task) bool {
	last := m.lastDiskUser(t)
	return n.Leaving && last != nil && !state.ObservedOf(last.Status).NoVolumes
}

// movedUnnamed returns the node to which the kept volumes of a task's slot were moved, unless the slot has run on a
// third node since. The nodes may not have reported the move yet.
func (m *Map) movedUnnamed(t *state.Task) (caches pathTie) {
	for _, s := range m.sets {
		if !s.MovesWith(t) || s.Last == nil || s.Epoch == 1 {
			continue
		}

		last := m.lastDiskUser(t)
		if last != nil && last.NodeID != s.Last.From && last.NodeID != s.Holder {
			continue
		}

		holder := m.nodes[s.Holder]
		at := pathTie{
			node: holder, loose: s.HasOnlyCaches(holder),
			path: state.DataPath{Kind: state.PathKept, Path: s.Volumes[0], Volume: s.Volumes[0]},
		}
		if !at.loose {
			return at
		}
		caches = cmp.Or(caches, at)
	}
	return caches
}
