package former

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A volume is known by its name, and several nodes may have unrelated volumes of one name: duplicates. (The copies of
// replication are in sets.go.) A service with one task gets no new, empty volume while a node has one of that
// name, and where the leader cannot tell which duplicate counts, the task waits for a user.

// Single reports whether a service uses one volume for each name, and is placed where that is: it has at most one task,
// or its replicas share their volumes.
func (m *Map) Single(serviceID string) bool {
	s := m.services[serviceID]
	if s == nil || s.PendingDelete {
		return false
	}
	r := m.current(serviceID)
	if r == nil {
		return false
	}
	return m.Shares(r) || (state.RunsOnce(s) && m.FollowsVolumes(r))
}

// dataNodes infers the nodes on which a task finds its data, or none if there is none. If no node is right, hold says
// why, and what a user can do.
func (m *Map) dataNodes(r *Spec, t *state.Task, sharers []Sharer) (nodes []Place, hold reason.Message) {
	nodes = m.volumeNodes(r, t, sharers)
	single := m.Single(r.ServiceID)
	if single && len(m.ownVolumeNode(r, t)) == 0 &&
		len(SeparateVolumes(m.view, m.services[r.ServiceID], m.rules)) > 0 {
		nodes = nil // its constraints place it
	} else if single {
		nodes, hold = m.chooseDuplicate(r, t, sharers, nodes)
		if len(nodes) == 0 && hold.Empty() {
			nodes = m.linkedVolumeNode(r)
		}
	}
	if len(nodes) == 0 && hold.Empty() && len(m.projectVolumesOf(r)) > 0 {
		nodes = m.projectNode(r)
		if len(nodes) == 0 {
			nodes = m.linkedVolumeNode(r)
		}
	}
	for _, l := range m.lostVolumes(r, t) {
		switch back := m.replacements(r, l); {
		case len(back) == 0:
			return nil, whyLost(l)
		case len(back) == 1:
			nodes, hold = back, reason.Message{}
		case len(nodes) != 1 || !slices.ContainsFunc(back, func(c Place) bool { return c.Node.ID == nodes[0].Node.ID }):
			return nil, whyChoose(back)
		}
	}
	needsAllVolumes := single || len(m.projectVolumesOf(r)) > 0
	if !needsAllVolumes || len(nodes) == 0 {
		return nodes, hold
	}
	for _, name := range r.volumes {
		all, first := m.wantedDuplicates(r, name, sharers), nodes[0]
		if len(all) == 0 {
			continue
		}
		nodes = slices.DeleteFunc(nodes, func(n Place) bool {
			return data(n.Node, name) == nil && !onNode(all, n.Node)
		})
		if len(nodes) == 0 {
			return nil, reason.Sprintf("waits because no node has all its volumes: %s is on %s, and %s on %s; bring "+
				"them to one node with `meshswarm volume move %[3]s --to %[2]s` (`meshswarm volume create --node "+
				"NODE VOLUME` creates an empty one)", first.Volume, first.Node.Name(), name, nodeNames(all))
		}
	}
	return nodes, reason.Message{}
}

// wantedDuplicates returns the duplicates of a volume that a single task must use rather than get an empty volume,
// including those that sharers are about to create. A task that writes to its stack's volume ignores the duplicates of
// services that the stack keeps away from it, or that have a volume on each of their nodes.
func (m *Map) wantedDuplicates(r *Spec, name string, sharers []Sharer) []Place {
	all := slices.DeleteFunc(m.nodesWith(name), func(c Place) bool {
		id := m.user(name, c.With)
		ofReplica := id != "" && !m.Single(id)
		writesBesideSibling := r.writes(name) && m.ofSibling(r, c)
		return m.keptApart(r, c) || (writesBesideSibling && ofReplica)
	})
	for _, s := range sharers {
		if _, mounts := m.servicesByVolume[name][s.Spec.ServiceID]; !mounts {
			continue
		}
		for _, t := range m.tasks.Live(s.Spec.ServiceID) {
			mounts := m.spec(t) != nil && slices.Contains(m.spec(t).volumes, name)
			if n := m.nodes[t.NodeID]; n != nil && mounts && !onNode(all, n) {
				all = append(all, Place{n, name, t.ServiceName})
			}
		}
	}
	return all
}

func onNode(all []Place, n *state.Node) bool {
	return slices.ContainsFunc(all, func(c Place) bool { return c.Node == n })
}

// replacements returns the duplicates that may stand for a lost volume; of several, those that the constraints allow. A
// duplicate that another slot or service has created since the loss started empty, so it does not count while that
// service uses it.
func (m *Map) replacements(r *Spec, l *state.LostVolume) []Place {
	if n := m.nodes[l.Chosen]; n != nil && l.Is(n) {
		return []Place{{n, l.Name, data(n, l.Name).Service}}
	}
	all := slices.DeleteFunc(m.nodesWith(l.Name), func(c Place) bool {
		v := c.get()
		ofOthers := (v.Service != l.Service || v.Slot != l.Slot) && m.user(v.Name, v.Service) != ""
		return !l.ReplacedBy(c.Node) || (ofOthers && !l.Is(c.Node))
	})
	allowed := slices.DeleteFunc(slices.Clone(all), func(c Place) bool { return !r.Allows(c.Node) })
	if len(allowed) == 0 {
		return all
	}
	return allowed
}

// chooseDuplicate revises found, the nodes that volumeNodes has returned for a single task, in the light of other
// duplicates of its volumes. If it cannot tell which duplicate counts, hold asks the user to choose.
func (m *Map) chooseDuplicate(
	r *Spec, t *state.Task, sharers []Sharer, found []Place,
) (nodes []Place, hold reason.Message) {
	for _, name := range r.volumes {
		if !r.writes(name) && !r.declares(name) { // it has no data of its own there, wherever it ran before
			if at := m.duplicatesInUse(r, name, writersOnly); len(at) == 1 && r.Allows(at[0].Node) {
				return at, reason.Message{}
			}
		}
	}
	if len(m.lastVolumeNode(r, t)) > 0 {
		return found, reason.Message{}
	}
	for _, name := range r.volumes {
		allowed := slices.DeleteFunc(m.nodesWith(name), func(c Place) bool { return !r.Allows(c.Node) })
		if mayBeStale(allowed) && len(m.duplicatesInUse(r, name, writersOrReaders)) == 0 {
			return nil, whyChoose(allowed)
		}
	}
	own := len(m.ownVolumeNode(r, t)) > 0
	foundByOthers := !own && len(found) > 0 && !slices.Contains(r.volumes, found[0].Volume)
	exists := func(name string) bool { return len(m.nodesByVolume[name]) > 0 }
	if foundByOthers && slices.ContainsFunc(r.volumes, exists) {
		found, sharers = nil, nil // its own volumes count more than one that it does not mount
	}
	if !own && slices.ContainsFunc(sharers, m.decided) {
		return found, reason.Message{}
	}
	for _, name := range r.volumes {
		all := slices.DeleteFunc(m.nodesWith(name), func(c Place) bool { return m.keptApart(r, c) })
		allowed := slices.DeleteFunc(slices.Clone(all), func(c Place) bool { return !r.Allows(c.Node) })
		inUse := slices.DeleteFunc(m.duplicatesInUse(r, name, writersOrReaders),
			func(c Place) bool { return m.keptApart(r, c) })
		switch {
		case len(all) > 1 && len(allowed) == 1:
			return allowed, reason.Message{}
		case own && !slices.ContainsFunc(all, func(c Place) bool { return m.mayBeOwn(r, c, found[0]) }):
		case len(inUse) == 1:
			return inUse, reason.Message{}
		case len(all) > 1 && !m.alike(all):
			return nil, whyChoose(all)
		case len(found) == 0:
			found = all
		}
	}
	return found, reason.Message{}
}

// mayBeStale reports whether one of several duplicates was made outside the swarm, so that nobody knows which is
// current: Docker's swarm leaves one on each node that a task has visited. Nodes that share an engine all report the
// same volume, with one time of creation.
func mayBeStale(all []Place) bool {
	return slices.ContainsFunc(all, func(c Place) bool { return c.get().Slot == state.Unclaimed }) &&
		slices.ContainsFunc(all, func(c Place) bool { return !c.get().Created.Equal(all[0].get().Created) })
}

func whyLost(l *state.LostVolume) reason.Message {
	return reason.Sprintf("waits for its volume %s, which was on the removed node %s: let that node join again, "+
		"or say where the data is now with `meshswarm volume create --node NODE %[1]s` (a new volume is empty; to "+
		"fill it first, scale the service to 0)", l.Name, l.Node)
}

func whyChoose(all []Place) reason.Message {
	return reason.Sprintf("waits for you to choose a copy of volume %s, which is on %s: add the constraint "+
		"node.hostname==NODE. To compare their files, use `meshswarm volume export --node NODE %[1]s`",
		all[0].Volume, nodeNames(all))
}

// decided reports whether a sharer has a node, or waits for the one where it ran last.
func (m *Map) decided(s Sharer) bool {
	return slices.ContainsFunc(m.tasks.Live(s.Spec.ServiceID), func(t *state.Task) bool {
		if t.NodeID != "" {
			return true
		}
		return m.spec(t) != nil && len(m.lastVolumeNode(m.spec(t), t)) > 0
	})
}

// whoseUse is whose use of a volume counts.
type whoseUse int

const (
	writersOnly      whoseUse = iota
	writersOrReaders          // readers count if there is no writer
)

// duplicatesInUse returns the nodes on which other single tasks use a volume, or have used it last.
func (m *Map) duplicatesInUse(r *Spec, name string, whose whoseUse) []Place {
	var written, read []Place
	for _, id := range sorted(m.servicesByVolume[name]) {
		if id == r.ServiceID || !m.Single(id) {
			continue
		}
		for _, t := range m.tasks.Live(id) {
			if m.spec(t) == nil || !slices.Contains(m.spec(t).volumes, name) {
				continue
			}
			n := m.nodes[t.NodeID]
			if last := m.lastVolumeNode(m.spec(t), t); t.NodeID == "" && len(last) > 0 {
				n = last[0].Node
			}
			places := &read
			if m.spec(t).writes(name) {
				places = &written
			}
			if n != nil && !onNode(*places, n) {
				*places = append(*places, Place{n, name, t.ServiceName})
			}
		}
	}
	if len(written) == 0 { // the writer may be scaled to 0, or removed
		own := m.services[r.ServiceID].Spec.Name
		usedByOther := func(u state.UsedDuplicate) bool { return u.Volume == name && u.Service != own }
		written = slices.DeleteFunc(m.nodesWith(name), func(c Place) bool {
			return !slices.ContainsFunc(c.Node.UsedDuplicates, usedByOther)
		})
	}
	if whose == writersOnly || len(written) > 0 {
		return written
	}
	return read
}

// user returns the ID of the service with this name, if it exists and mounts a volume.
func (m *Map) user(volume, service string) string {
	for id := range m.servicesByVolume[volume] {
		if s := m.services[id]; s != nil && !s.PendingDelete &&
			s.Spec.Name == service {
			return id
		}
	}
	return ""
}

// ofSibling reports whether a duplicate belongs to another service of the stack that creates the volume.
func (m *Map) ofSibling(r *Spec, c Place) bool {
	return r.declares(c.Volume) && c.With != m.services[r.ServiceID].Spec.Name &&
		strings.HasPrefix(c.With, m.stackOf(r)+"_")
}

// keptApart reports whether a stack keeps a writer away from the duplicate of another of its services, as it does with
// the members of a cluster that each have their own node. The deploy tells the user about such volumes.
func (m *Map) keptApart(r *Spec, c Place) bool {
	if !r.writes(c.Volume) || r.Allows(c.Node) {
		return false
	}
	return m.ofSibling(r, c) && m.user(c.Volume, c.With) != ""
}

// mayBeOwn reports whether the duplicate c may hold newer data of a service than the volume that was created for it.
func (m *Map) mayBeOwn(r *Spec, c, created Place) bool {
	if c.Node == created.Node || m.ofSibling(r, c) {
		return false
	}
	return c.With == created.get().Service || m.user(c.Volume, c.With) == ""
}

// alike reports whether any of the duplicates will do: all were created by hand, or for a service with one on each
// node.
func (m *Map) alike(all []Place) bool {
	return !slices.ContainsFunc(all, func(c Place) bool {
		id := m.user(c.Volume, c.With)
		byHand := c.With == ""
		oneOnEachNode := id != "" && !m.Single(id)
		return c.With != all[0].With || (!byHand && !oneOnEachNode)
	})
}

func nodeNames(nodes []Place) string {
	var names []string
	for _, n := range nodes[:min(len(nodes), 5)] {
		names = append(names, n.Node.Name())
	}
	if len(nodes) > len(names) {
		names = append(names, fmt.Sprintf("%d more", len(nodes)-len(names)))
	}
	return strings.Join(names, ", ")
}

// lostVolumes returns the volumes of a task that were on a removed node, unless its place has run elsewhere since.
func (m *Map) lostVolumes(r *Spec, t *state.Task) (lost []*state.LostVolume) {
	for i := range m.cluster.LostVolumes {
		l := &m.cluster.LostVolumes[i]
		own := l.Service == t.ServiceName && l.Slot == t.Slot
		if !own && (!m.Single(r.ServiceID) || m.hasOwnDuplicate(r, t, l)) {
			continue
		}
		anywhere := &state.Node{}
		if slices.ContainsFunc(r.volumes, func(v string) bool { return m.VolumeName(v, anywhere, t) == l.Name }) &&
			!slices.ContainsFunc(m.tasks.InPlace(t), func(p *state.Task) bool {
				return p.RunningAt.After(l.Removed) && data(m.nodes[p.NodeID], l.Name) != nil
			}) {
			lost = append(lost, l)
		}
	}
	return lost
}

// hasOwnDuplicate reports whether a task writes to its own duplicate of a volume that another service has lost: a
// duplicate that it has used, or that its stack gives it.
func (m *Map) hasOwnDuplicate(r *Spec, t *state.Task, l *state.LostVolume) bool {
	if !r.writes(l.Name) || len(m.nodesByVolume[l.Name]) == 0 {
		return false
	}
	return len(m.ownVolumeNode(r, t)) > 0 || m.ofSibling(r, Place{Volume: l.Name, With: l.Service})
}
