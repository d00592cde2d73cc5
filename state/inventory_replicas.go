package state

import (
	"cmp"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"
)

// Replica is a slot of a service on the node where it has its data. A global service has slot 0 on each of its nodes.
type Replica struct {
	Service *Service
	Slot    int
	// Node is where the leader has put the slot, and never only a node's own word. It is nil without a claim.
	Node *Node
	// Task is the slot's newest task that is not told to stop, if that is on Node.
	Task *Task

	// Named are the local volumes that it mounts by name. Their templates are filled in without a node, so a volume
	// that is named after its node is only among its Uses.
	Named []string
	// Kept are the unnamed volumes on Node that its tasks get.
	Kept []DataPath
	// Volumes are those that have to stay together: Named, and the kept volumes that count like named ones. Those are
	// in a set that is not Unnamed, or are Needed and free to join one.
	Volumes []string
}

// Replicas returns the replicas of a service: first those with a task, then those with only claims, and last those
// without a node. The first slot is always among them. It returns none for a service that can have no data.
func (u *Usage) Replicas(s *Service) (all []*Replica) {
	if !u.mayHaveData(s) {
		return nil
	}

	type slotOnNode struct {
		slot int
		node *Node
	}
	isListed, hasSlot, hasNode := map[slotOnNode]bool{}, map[int]bool{}, map[*Node]bool{}
	add := func(slot int, n *Node, t *Task) {
		if isListed[slotOnNode{slot, n}] || (n == nil && hasSlot[slot]) {
			return
		}
		isListed[slotOnNode{slot, n}], hasSlot[slot], hasNode[n] = true, true, true

		r := u.ReplicaOn(s, slot, n)
		r.Task = t
		all = append(all, r)
	}

	for _, t := range u.currentTasks(s) {
		add(t.Slot, u.nodes[t.NodeID], t)
	}

	first := firstSlot(s)
	for _, c := range slices.Backward(u.Claims(s.Spec.Name)) { // a claim of all replicas adds one only if none is there
		slot := max(c.Slot, first)
		isCovered := isListed[slotOnNode{slot, c.Node}] || (c.Slot == 0 && hasNode[c.Node])
		if !isCovered && u.isCurrent(c, s, slot) {
			add(slot, c.Node, nil)
		}
	}

	for _, m := range u.memberships[s.Spec.Name] {
		if holder := u.nodes[m.set.Holder]; m.set.InPlace && holder != nil && u.stillUses(m.set, m.slot, s, all) {
			add(m.slot, holder, nil)
		}
	}
	for _, m := range u.memberships[s.Spec.Name] {
		add(m.slot, nil, nil)
	}
	add(first, nil, nil)

	slices.SortStableFunc(all, func(a, b *Replica) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.Slot, b.Slot))
	})
	return all
}

func (r *Replica) rank() int {
	switch {
	case r.Task != nil:
		return 0
	case r.Node != nil:
		return 1
	}
	return 2
}

func firstSlot(s *Service) int {
	if s.Mode().PerNode() {
		return 0
	}
	return 1
}

func (u *Usage) mayHaveData(s *Service) bool {
	c := s.Spec.TaskTemplate.ContainerSpec
	if c == nil || s.PendingDelete {
		return false
	}

	name := s.Spec.Name
	isKnown := u.hasPaths[name] || len(u.byClaimant[name]) > 0 || len(u.memberships[name]) > 0
	return isKnown || len(DataOf(&s.Spec, nil)) > 0
}

// currentTasks returns the Replica.Task of each place of a service that has one. An assignment is as good as a claim,
// and also covers the data that gets none, such as shared storage.
func (u *Usage) currentTasks(s *Service) []*Task {
	newest := map[Place]*Task{}
	for _, t := range u.view.TasksByService(s.ID) {
		if t.Hook || Rank(t.DesiredState) > Rank(swarm.TaskStateComplete) {
			continue
		}
		if other := newest[t.Place()]; other == nil || compareAge(other, t) < 0 {
			newest[t.Place()] = t
		}
	}

	maps.DeleteFunc(newest, func(_ Place, t *Task) bool { return !mayUse(s, u.nodes[t.NodeID]) })
	return slices.SortedFunc(maps.Values(newest), func(a, b *Task) int { return cmp.Compare(a.NodeID, b.NodeID) })
}

func compareAge(a, b *Task) int {
	return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.Version.Index, b.Version.Index))
}

// mayUse reports whether a service can have a replica on a node, which may be nil. A global service has left a drained
// node, whereas the replicas of other services wait for it.
func mayUse(s *Service, n *Node) bool {
	return n != nil && (!s.Mode().PerNode() || n.Spec.Availability != swarm.NodeAvailabilityDrain)
}

// isCurrent reports whether a claim is on something that its node has reported, and that a slot still mounts.
func (u *Usage) isCurrent(c NodeClaim, s *Service, slot int) bool {
	if !mayUse(s, c.Node) || (s.Mode().PerNode() && slot != 0) {
		return false
	}
	if c.Kind == PathKept {
		return slices.ContainsFunc(u.Claimed(c), func(h Holding) bool { return h.Path.KeptFor(&s.Spec) })
	}

	isMeasured := slices.ContainsFunc(c.Node.MachinePaths, func(m MachinePath) bool { return m.Path == c.Name })
	isMounted := func(use Use) bool { return use.Volume+use.Path == c.Name }
	return (isMeasured || len(u.Claimed(c)) > 0) && slices.ContainsFunc(UsesOf(s, slot, c.Node), isMounted)
}

// StillUses reports whether one of the Users of a set in place exists, and has not gone on with other data on another
// node. Until then the set stands for its claims, which a restore does not bring to the new holder.
func (u *Usage) StillUses(set *VolumeSet, user VolumeUser) bool {
	s := u.view.ServiceByName(user.Service)
	return s != nil && !s.PendingDelete && u.stillUses(set, user.Slot, s, u.Replicas(s))
}

func (u *Usage) stillUses(set *VolumeSet, slot int, s *Service, replicas []*Replica) bool {
	holder, isGlobal := u.nodes[set.Holder], s.Mode().PerNode()
	if isGlobal && (slot != 0 || (holder.Answers() && !mayUse(s, holder))) {
		return false
	}
	if isGlobal && holder.Answers() {
		return true
	}

	return !slices.ContainsFunc(replicas, func(r *Replica) bool {
		if r.Slot != slot || r.Task == nil || r.Node == holder || !TouchedDisk(r.Task) {
			return false
		}

		isBeforeRestore := set.WasRestored() && r.Node.ID == set.Last.From && r.Task.CreatedAt.Before(set.Last.Since)
		hasReplacedHolder := r.Node.Answers() && r.Node.Name() == set.HolderName
		return !isBeforeRestore && (!isGlobal || hasReplacedHolder)
	})
}

// ReplicaOn returns a slot as it would be on a node, whether or not it has claims there. n may be nil.
func (u *Usage) ReplicaOn(s *Service, slot int, n *Node) *Replica {
	task := &Task{ServiceID: s.ID, ServiceName: s.Spec.Name, Slot: slot}
	r := &Replica{Service: s, Slot: slot, Node: n}
	r.Named = TaskVolumes(task, s.Spec.TaskTemplate.ContainerSpec, s.Spec.Labels, swarm.NodeDescription{})
	r.Volumes = slices.Clone(r.Named)
	if !KeepsUnnamed(s.Spec.Labels) {
		return r
	}

	var kept []string
	for _, set := range u.keptSets {
		kept = append(kept, set.KeptOf(task)...)
	}

	for _, p := range cmp.Or(n, &Node{}).Paths {
		if p.Slot == slot && p.KeptFor(&s.Spec) {
			r.Kept = append(r.Kept, p)
		}
	}
	for _, p := range r.Needed() {
		// A node replaces a volume with an engine's random name once its task has stopped.
		if IsKept(p.Volume) && n.Volume(p.Volume) != nil && u.view.VolumeSetOf(p.Volume) == nil {
			kept = append(kept, p.Volume)
		}
	}

	for _, name := range kept {
		if !slices.Contains(r.Named, name) {
			r.Volumes = append(r.Volumes, name)
		}
	}
	return r
}

// Needed returns the kept volumes without which the replica never starts. They count like named volumes: they are
// copied, moved and restored together with those. A global service has none, because its tasks never move.
func (r *Replica) Needed() []DataPath {
	if len(r.Kept) == 0 || r.Service.Mode().PerNode() {
		return nil
	}

	spec := &r.Service.Spec
	if _, limited := WaitForUnnamed(spec); limited {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.Kept), func(p DataPath) bool { return p.KindFor(spec) != DataUnnamed })
}

// Uses returns the replica's data.
func (r *Replica) Uses() []Use { return UsesOf(r.Service, r.Slot, cmp.Or(r.Node, &Node{})) }

// Writes reports whether the replica can write to a volume that it mounts by name.
func (r *Replica) Writes(volume string) bool {
	isWriter := func(use Use) bool { return use.Volume == volume && !use.ReadOnly }
	return slices.ContainsFunc(UsesOf(r.Service, r.Slot, &Node{}), isWriter)
}

// Runs reports whether the replica's task is running.
func (r *Replica) Runs() bool { return r.Task != nil && r.Task.Status.State == swarm.TaskStateRunning }
