package api

import (
	"cmp"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// ExactRef returns what stands for a set in requests, whichever node holds it. The set must have a volume.
func ExactRef(s *state.VolumeSet) string {
	if s.InPlace {
		return s.Volumes[0] + "@" + s.ID
	}
	return s.Volumes[0]
}

// NodeState returns the state of a node. One that was removed counts as down.
func NodeState(id string, nodes []swarm.Node) swarm.NodeState {
	if i := slices.IndexFunc(nodes, func(n swarm.Node) bool { return n.ID == id }); i >= 0 {
		return nodes[i].Status.State
	}
	return swarm.NodeStateDown
}

// LostSets returns the sets with snapshots whose holders are down, in the order of their restores, and those whose
// holders have not been heard of yet. Paths come first, because a node can hold the volumes of a service only if it has
// the sources of its bind mounts. Unnamed volumes come last, because they follow the others.
func LostSets(sets []*state.VolumeSet, nodes []swarm.Node) (lost, unsure []*state.VolumeSet) {
	for _, s := range sets {
		switch is := NodeState(s.Holder, nodes); {
		case len(s.Volumes) == 0 || len(s.Places()) == 0:
		case s.Caches: // their tasks have gone on without them
		case is == swarm.NodeStateUnknown:
			unsure = append(unsure, s)
		case is == swarm.NodeStateDown:
			lost = append(lost, s)
		}
	}

	slices.SortStableFunc(lost, func(a, b *state.VolumeSet) int { return cmp.Compare(turnOf(a), turnOf(b)) })
	return lost, unsure
}

func turnOf(s *state.VolumeSet) int {
	switch {
	case len(s.Paths) > 0:
		return 0
	case s.Unnamed:
		return 2
	}
	return 1
}

// NodeFor returns the node to ask for when all lost sets are restored, or "" to let the leader choose. preferred is
// the one that the user has named, if any.
func NodeFor(s *state.VolumeSet, preferred string, sets []*state.VolumeSet, nodes []swarm.Node) string {
	isNamesake := func(n swarm.Node) bool {
		return n.Status.State == swarm.NodeStateReady && n.Description.Hostname == s.HolderName
	}
	isGlobal := slices.ContainsFunc(s.Users, func(u state.VolumeUser) bool { return u.Slot == 0 })

	switch {
	case s.InPlace && isGlobal && slices.ContainsFunc(nodes, isNamesake):
		return "" // each node gets its own data back
	case preferred != "" || s.InPlace || s.Change != nil: // a restore that is under way has its node
		return preferred
	}
	return siblingsNode(s, sets, nodes)
}

// siblingsNode returns the ID of a ready node that holds other data of a set's tasks, or "".
func siblingsNode(s *state.VolumeSet, sets []*state.VolumeSet, nodes []swarm.Node) string {
	usesSet := func(u state.VolumeUser) bool {
		return slices.ContainsFunc(s.Users,
			func(own state.VolumeUser) bool { return own.Service == u.Service && own.Slot == u.Slot })
	}

	for _, other := range sets {
		isFromHolder := other.Last != nil && other.Last.From == s.Holder
		if other.InPlace && !isFromHolder {
			continue
		}
		if NodeState(other.Holder, nodes) == swarm.NodeStateReady && slices.ContainsFunc(other.Users, usesSet) {
			return other.Holder
		}
	}
	return ""
}
