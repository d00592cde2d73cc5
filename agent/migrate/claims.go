package migrate

import (
	"cmp"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched/constraint"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

// writeClaims writes the claims that a leader of 0.7 lacks: it kept most only as long as their tasks, and had none for
// global services. It also deletes them again, so this step runs until the swarm can have no such leader.
//
// The evidence is, in this order: the last task of a slot, Node.UsedDuplicates, and the labels of a holding. Where that
// leaves a doubt, no claim is written, and placement decides as it does for a new service.
func writeClaims(v state.View) (ops []state.Op) {
	if feature.LastingClaims.At(v.Level()) {
		return nil
	}

	w := claimWriter{view: v, inventory: state.NewInventory(v), changed: map[string]*state.Node{}}
	services := slices.DeleteFunc(v.Services(), func(s *state.Service) bool { return s.PendingDelete })

	hasTask := map[serviceSlot]bool{}
	for _, s := range services {
		for _, t := range lastTasks(v, s) {
			hasTask[serviceSlot{s.Spec.Name, t.Slot}] = true
			w.fromTask(s, t)
		}
	}

	for _, n := range v.Nodes() {
		w.fromUsedDuplicates(n)
	}

	for _, s := range services {
		for _, slot := range w.idleSlots(s, hasTask) {
			w.fromLabels(s, slot)
		}
	}

	for _, id := range slices.Sorted(maps.Keys(w.changed)) {
		ops = append(ops, update(w.changed[id]))
	}
	return ops
}

type serviceSlot struct {
	service string
	slot    int
}

type claimWriter struct {
	view      state.View
	inventory *state.Inventory // includes the changes
	changed   map[string]*state.Node
}

// edit changes a node.
func (w claimWriter) edit(id string, change func(*state.Node)) {
	n := w.node(id).Clone()
	change(n)

	w.changed[id] = n
	w.inventory.SetNode(id, n)
}

func (w claimWriter) node(id string) *state.Node { return cmp.Or(w.changed[id], w.view.Node(id)) }

// insert gives a node a claim.
func (w claimWriter) insert(nodeID string, c state.Claim) {
	if i, exists := slices.BinarySearchFunc(w.node(nodeID).Claims, c, state.CompareClaims); !exists {
		w.edit(nodeID, func(n *state.Node) { n.Claims = slices.Insert(n.Claims, i, c) })
	}
}

// add is insert, unless the slot has made that claim on another node.
func (w claimWriter) add(s *state.Service, nodeID string, c state.Claim) {
	isSame := func(other state.NodeClaim) bool { return other.Claim == c }
	if s.Mode().PerNode() || !slices.ContainsFunc(w.inventory.SlotClaims(c.Service, c.Slot), isSame) {
		w.insert(nodeID, c)
	}
}

// lastTasks returns the last task in each place of a service that has used its data, or is about to. A hook counts for
// a slot that has had no other task.
func lastTasks(v state.View, s *state.Service) []*state.Task {
	tasks := slices.DeleteFunc(v.TasksByService(s.ID), func(t *state.Task) bool {
		return t.NodeID == "" || (!state.TouchedDisk(t) && !isUnderway(t))
	})
	slices.SortFunc(tasks, func(a, b *state.Task) int {
		return cmp.Or(cmp.Compare(b.Version.Index, a.Version.Index), b.CreatedAt.Compare(a.CreatedAt))
	})

	var last []*state.Task
	seen := map[state.Place]bool{}
	for _, hooks := range []bool{false, true} {
		for _, t := range tasks {
			if place := state.PlaceOf(t.Slot, t.NodeID); t.Hook == hooks && !seen[place] {
				seen[place] = true
				last = append(last, t)
			}
		}
	}
	return last
}

func isUnderway(t *state.Task) bool {
	isAssigned := state.Rank(t.Status.State) >= state.Rank(swarm.TaskStateAssigned)
	return isAssigned && t.ShouldRun() && !state.Terminal(t.Status.State)
}

func (w claimWriter) fromTask(s *state.Service, t *state.Task) {
	n, r := w.view.Node(t.NodeID), w.view.Revision(t.ServiceID, t.SpecVersion)
	if n == nil {
		return
	}

	container := s.Spec.TaskTemplate.ContainerSpec
	if r != nil {
		container = r.Spec.ContainerSpec
	}

	for _, c := range state.TaskClaims(t, s, container, n) {
		isGone := c.Kind == "" && !w.inventory.Find(n.ID, c.Name).Exists()
		hasLasted := c.Slot == 0 && state.SharesVolumes(&s.Spec) // 0.7 has kept these
		switch {
		case isUnderway(t):
			w.insert(n.ID, c)
		case !isGone && !hasLasted:
			w.add(s, n.ID, c)
		}
	}
}

func (w claimWriter) fromUsedDuplicates(n *state.Node) {
	for _, used := range n.UsedDuplicates {
		isOnVolume := func(c state.NodeClaim) bool { return c.Kind == "" && c.Name == used.Volume }
		if slices.ContainsFunc(w.inventory.Claims(used.Service), isOnVolume) || n.Volume(used.Volume) == nil {
			continue
		}

		c := state.Claim{Service: used.Service, Slot: 1, Name: used.Volume}
		if s := w.view.ServiceByName(used.Service); s != nil && state.SharesVolumes(&s.Spec) {
			c.Slot = 0
		}
		w.insert(n.ID, c)
	}

	if len(n.UsedDuplicates) > 0 { // nothing would keep them true
		w.edit(n.ID, func(n *state.Node) { n.UsedDuplicates = nil })
	}
}

// idleSlots returns the slots of a service that may have data, and of which no task tells.
func (w claimWriter) idleSlots(s *state.Service, hasTask map[serviceSlot]bool) []int {
	slots := []int{1}
	if s.Mode().PerNode() {
		slots = []int{0}
	}

	for _, n := range w.view.Nodes() {
		for _, x := range n.Volumes {
			if x.Service == s.Spec.Name && !s.Mode().PerNode() {
				slots = append(slots, max(x.Slot, 1))
			}
		}
		for _, p := range n.Paths {
			if p.Service == s.Spec.Name && !s.Mode().PerNode() {
				slots = append(slots, max(p.Slot, 1))
			}
		}
	}

	slices.Sort(slots)
	return slices.DeleteFunc(slices.Compact(slots), func(slot int) bool {
		return hasTask[serviceSlot{s.Spec.Name, slot}]
	})
}

// fromLabels claims the written holdings that an idle slot would find. A worker can report any volume, so it counts
// only if the service may run there.
func (w claimWriter) fromLabels(s *state.Service, slot int) {
	var constraints []string
	if p := s.Spec.TaskTemplate.Placement; p != nil {
		constraints = p.Constraints
	}
	allowed := constraint.Parse(constraints)

	found := map[state.Claim][]*state.Node{}
	for _, n := range w.view.Nodes() {
		if len(n.Volumes)+len(n.Paths) == 0 {
			continue
		}

		t := &state.Task{ServiceID: s.ID, ServiceName: s.Spec.Name, Slot: slot}
		for _, c := range state.TaskClaims(t, s, s.Spec.TaskTemplate.ContainerSpec, n) {
			if w.hasDataFor(s, slot, state.NodeClaim{Claim: c, Node: n}) {
				found[c] = append(found[c], n)
			}
		}
	}

	for c, nodes := range found {
		if (len(nodes) > 1 && !s.Mode().PerNode()) || w.isLost(c) {
			continue
		}
		for _, n := range nodes {
			if allowed.Match(n) {
				w.add(s, n.ID, c)
			}
		}
	}
}

// hasDataFor reports whether a claim would refer to written data that an idle slot takes for its own. One of several
// replicas takes only what was created for it.
func (w claimWriter) hasDataFor(s *state.Service, slot int, c state.NodeClaim) bool {
	takesAny := c.Slot == 0 || (slot == 1 && state.RunsOnce(s))
	return slices.ContainsFunc(w.inventory.Claimed(c), func(h state.Holding) bool {
		isOwn := h.Service == s.Spec.Name && h.Slot == slot
		return h.IsWritten() && (isOwn || takesAny)
	})
}

// isLost reports whether tasks wait for data of a removed node that a claim would replace.
func (w claimWriter) isLost(c state.Claim) bool {
	return slices.ContainsFunc(w.inventory.Lost(), func(h state.Holding) bool {
		return h.Name == c.Name || (c.Kind == state.PathKept && state.IsKeptBy(h.Name, c.Service, c.Slot))
	})
}
