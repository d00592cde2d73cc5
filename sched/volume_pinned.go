package sched

import (
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/raft/state"
)

// SeparateVolumes returns the volumes that a service gets new and empty, although other nodes use their names. That is
// how the members of etcd or MinIO are often created. It applies only to a service with one task that is not a job, has
// never been changed, is pinned to a node, and writes to every volume that this node lacks. Others wait for the data.
func SeparateVolumes(v state.View, s *state.Service) (names []string) {
	if _, single := state.WaitsForVolumes(s); !single || s.Mode().Job() || s.SpecVersion > 1 || s.PreviousSpec != nil {
		return nil
	}
	r := newRevisionInfo(s.Revision())
	node := pinnedNode(v, r.constraints)
	if node == nil {
		return nil
	}
	for _, name := range r.volumes {
		switch {
		case v.VolumeSetOf(name) != nil, strings.Contains(name, "{{"):
			return nil
		case node.Volume(name) != nil:
		case !r.writes(name), mayHoldDataOf(v, name, s.Spec.Name):
			return nil
		case usedElsewhere(v, name, s, node):
			names = append(names, name)
		}
	}
	return names
}

// pinnedNode returns the only node that the constraints select by its name, ID, address or label, or nil. If none
// matches yet, it returns an empty node.
func pinnedNode(v state.View, c constraints) *state.Node {
	if !slices.ContainsFunc(c.all, func(c constraint) bool {
		key := strings.ToLower(c.key)
		return !c.not && key != "node.role" && !strings.HasPrefix(key, "node.platform.")
	}) {
		return nil
	}
	found := &state.Node{}
	for _, n := range v.Nodes() {
		if c.match(n) {
			if found.ID != "" {
				return nil
			}
			found = n
		}
	}
	return found
}

// mayHoldDataOf reports whether a volume was prepared with `volume create`, was lost with its node, or belonged to an
// earlier service of the same name.
func mayHoldDataOf(v state.View, volume, service string) bool {
	if c := v.Cluster(); c != nil &&
		slices.ContainsFunc(c.LostVolumes, func(l state.LostVolume) bool { return l.Name == volume }) {
		return true
	}
	return slices.ContainsFunc(v.Nodes(), func(n *state.Node) bool {
		x := n.Volume(volume)
		return x != nil && (x.Service == service || owner{x.Service, x.Slot} == owner{} ||
			slices.Contains(n.UsedCopies, state.UsedCopy{Volume: volume, Service: service}))
	})
}

// usedElsewhere reports whether a volume that the node of a service lacks is on another node, or is about to be.
func usedElsewhere(v state.View, volume string, s *state.Service, node *state.Node) bool {
	if slices.ContainsFunc(v.Nodes(), func(n *state.Node) bool { return n.Volume(volume) != nil }) {
		return true
	}
	away := func(t *state.Task) bool { return live(t) && t.NodeID != "" && t.NodeID != node.ID }
	return slices.ContainsFunc(v.Services(), func(o *state.Service) bool {
		spec := &o.Spec.TaskTemplate
		return o.ID != s.ID && !o.PendingDelete && slices.Contains(state.LocalVolumes(spec.ContainerSpec), volume) &&
			(node.ID != "" && !Placeable(spec.Placement)(node) || slices.ContainsFunc(v.TasksByService(o.ID), away))
	})
}
