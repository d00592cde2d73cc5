package locality

import (
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

type claimSet = map[state.Claim]struct{}

// claimEdits collects the changes of one call of Changes.
type claimEdits struct {
	m      *Map
	claims map[string]claimSet // the next claims of the nodes that have been edited
	inUse  map[string]claimSet // caches isInUse
}

func (e claimEdits) of(n *state.Node) claimSet {
	if e.claims[n.ID] == nil {
		e.claims[n.ID] = claimSet{}
		for _, c := range n.Claims {
			e.claims[n.ID][c] = struct{}{}
		}
	}
	return e.claims[n.ID]
}

func (e claimEdits) add(n *state.Node, c state.Claim) {
	if _, exists := slices.BinarySearchFunc(n.Claims, c, state.CompareClaims); !exists {
		e.of(n)[c] = struct{}{}
	}
}

func (e claimEdits) remove(c state.NodeClaim) { delete(e.of(c.Node), c.Claim) }

// settleSlot writes the claims of a slot's tasks, and ends those that they replace.
func (e claimEdits) settleSlot(key slotKey) {
	m, s := e.m, e.m.services[key.serviceID]
	if s == nil || s.PendingDelete {
		return
	}

	slot := &state.Task{ServiceID: s.ID, Slot: key.place.Slot, NodeID: key.place.NodeID}
	tasks := m.tasks.DiskUsers(slot)
	if m.isSplit(s) {
		tasks = slices.Concat(tasks, m.tasks.Live(s.ID))
	}

	isIdle := true
	for _, t := range tasks {
		switch {
		case !m.isClaiming(t):
		case t.OneOff:
			e.addUnclaimed(t, m.claimsOf(t))
		default:
			isIdle = false
			e.settleTask(t)
		}
	}

	// A node may report a kept volume only after its task has ended.
	if last := m.lastDiskUser(slot); isIdle && last != nil {
		e.addUnclaimed(last, slices.DeleteFunc(m.claimsOf(last), func(c state.Claim) bool {
			return c.Kind != state.PathKept
		}))
	}
}

// isSplit reports whether several nodes have claims on the volumes that a service's replicas share. Those are in
// conflict, so the end of one slot's task may decide for the others.
func (m *Map) isSplit(s *state.Service) bool {
	if !m.isShared(s.ID) {
		return false
	}

	all := m.inventory.SlotClaims(s.Spec.Name, 0)
	return len(all) > 1 && all[0].Node != all[len(all)-1].Node
}

// isClaiming reports whether a task has been assigned, and should go on.
func (m *Map) isClaiming(t *state.Task) bool {
	isAssigned := t.NodeID != "" && state.Rank(t.Status.State) >= state.Rank(swarm.TaskStateAssigned)
	return isAssigned && m.rules.Live(t) && !state.Terminal(t.Status.State)
}

// claimsOf returns what a task claims on its node.
func (m *Map) claimsOf(t *state.Task) []state.Claim {
	s, r, n := m.services[t.ServiceID], m.spec(t), m.nodes[t.NodeID]
	if s == nil || r == nil || n == nil || !m.mayClaim(r, t) {
		return nil
	}
	return state.TaskClaims(t, s, r.Spec.ContainerSpec, n)
}

func (e claimEdits) settleTask(t *state.Task) {
	m, n := e.m, e.m.nodes[t.NodeID]
	if n == nil || m.spec(t) == nil {
		return
	}

	own := m.claimsOf(t)
	for _, c := range own {
		e.add(n, c)
	}

	for _, c := range m.rivalClaims(t) {
		isOwn := c.Node == n && slices.Contains(own, c.Claim)
		if !isOwn && m.replacesClaim(t, c) && !e.isInUse(c) {
			e.remove(c)
		}
	}
}

// addUnclaimed writes claims of a task that has no say in where its slot's data is, such as a one-off command.
func (e claimEdits) addUnclaimed(t *state.Task, claims []state.Claim) {
	if len(claims) == 0 {
		return
	}

	m := e.m
	rivals := m.rivalClaims(t)
	for _, c := range claims {
		keepsIt := func(rival state.NodeClaim) bool {
			if rival.Kind != c.Kind || rival.Name != c.Name {
				return false
			}
			isUnchanged := c.Kind == "" && m.inventory.Find(rival.Node.ID, c.Name).State == state.HoldingUnchanged
			return !isUnchanged || e.isInUse(rival)
		}
		if !slices.ContainsFunc(rivals, keepsIt) {
			e.add(m.nodes[t.NodeID], c)
		}
	}
}

// rivalClaims returns the claims of a task's service that could stand for the same data as the task's own.
func (m *Map) rivalClaims(t *state.Task) (all []state.NodeClaim) {
	s := m.services[t.ServiceID]
	switch name := s.Spec.Name; {
	case s.Mode().PerNode():
		n := m.nodes[t.NodeID]
		for _, c := range n.Claims {
			if c.Service == name {
				all = append(all, state.NodeClaim{Claim: c, Node: n})
			}
		}
		return all
	case m.Shares(m.spec(t)):
		return slices.DeleteFunc(m.inventory.Claims(name), func(c state.NodeClaim) bool {
			return c.Slot != t.Slot && c.Kind != ""
		})
	case t.Slot == 1:
		return slices.Concat(m.inventory.SlotClaims(name, 1), m.inventory.SlotClaims(name, 0))
	case state.RunsOnce(s): // it stands in for the first slot
		return slices.DeleteFunc(m.inventory.Claims(name), func(c state.NodeClaim) bool {
			return c.Slot != t.Slot && (c.Slot > 1 || c.Kind != "")
		})
	default:
		return m.inventory.SlotClaims(name, t.Slot)
	}
}

// replacesClaim reports whether a task has a mount in place of what one of its rivalClaims refers to.
func (m *Map) replacesClaim(t *state.Task, c state.NodeClaim) bool {
	r := m.spec(t)
	isSource := func(source string) bool { return m.volumeName(source, c.Node, t) == c.Name }

	switch {
	case c.Kind == state.PathKept:
		return t.GetsKept()
	case c.Kind == state.PathDirectory:
		return slices.ContainsFunc(r.binds, func(bind mount.Mount) bool { return isSource(bind.Source) })
	case c.Slot != t.Slot && c.Slot != 0:
		return slices.Contains(r.plain, c.Name)
	}
	return slices.ContainsFunc(r.volumes, isSource)
}

// isInUse reports whether a task on a claim's node makes that claim.
func (e claimEdits) isInUse(c state.NodeClaim) bool {
	id := c.Node.ID
	if e.inUse[id] == nil {
		e.inUse[id] = claimSet{}
		for t := range e.m.tasks.On(id) {
			if !e.m.isClaiming(t) {
				continue
			}
			for _, own := range e.m.claimsOf(t) {
				e.inUse[id][own] = struct{}{}
			}
		}
	}

	_, isInUse := e.inUse[id][c.Claim]
	return isInUse
}

// settleNode ends the claims of a node whose holdings are gone, and passes on those whose holdings have moved.
func (e claimEdits) settleNode(id string) {
	m, n := e.m, e.m.nodes[id]
	if n == nil {
		return
	}

	isCrowded := len(n.Claims) > state.MaxVolumes
	for _, claim := range n.Claims {
		c := state.NodeClaim{Claim: claim, Node: n}
		switch holder := m.movedTo(c); {
		case isCrowded && m.serviceNamed(c.Service) == nil:
			e.remove(c)
		case holder != nil && !e.isInUse(c):
			e.remove(c)
			e.of(holder)[claim] = struct{}{}
		case !m.lasts(c) && !e.isInUse(c):
			e.remove(c)
		}
	}
}

// movedTo returns the node that has taken over the volume of a claim, or nil. After a renewal, a claim on kept volumes
// follows the newest.
func (m *Map) movedTo(c state.NodeClaim) *state.Node {
	claimed := m.inventory.Claimed(c)
	if len(claimed) == 0 {
		return nil
	}

	h := slices.MaxFunc(claimed, byCreation)
	set := m.view.VolumeSetOf(h.Name)
	if h.State != state.HoldingFormer || set == nil || set.Holder == c.Node.ID {
		return nil
	}
	return m.nodes[set.Holder]
}

// lasts reports whether the holding of a claim exists. A node does not report a volume that is arriving, nor every
// directory that tasks mount.
func (m *Map) lasts(c state.NodeClaim) bool {
	if len(m.inventory.Claimed(c)) > 0 {
		return true
	}

	switch c.Kind {
	case "":
		set := m.view.VolumeSetOf(c.Name)
		return set != nil && set.Holder == c.Node.ID
	case state.PathDirectory:
		s := m.serviceNamed(c.Service)
		return s != nil && c.IsMountedBy(s)
	}

	isOfSlot := func(name string) bool { return state.IsKeptBy(name, c.Service, c.Slot) }
	return slices.ContainsFunc(m.sets, func(set *state.VolumeSet) bool {
		return set.Holder == c.Node.ID && slices.ContainsFunc(set.Volumes, isOfSlot)
	})
}

// serviceNamed returns the service with a name, or nil if it has been removed.
func (m *Map) serviceNamed(name string) *state.Service {
	s := m.view.ServiceByName(name)
	if s != nil {
		s = m.services[s.ID]
	}
	if s == nil || s.PendingDelete {
		return nil
	}
	return s
}
