// Package stackvolume reads which stack has created a volume, and decides what a discarded volume means for a node and
// its tasks (state.Discard).
//
// The record is the volume's own labels. A node writes them when a task first needs the volume, no engine changes them
// afterwards, and they move with the volume. So a volume that existed before, or that a stack declares as external,
// never names that stack as its creator.
package stackvolume

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/raft/state"
)

// Labels of volumes.
const (
	// LabelID is a random text that tells a volume from earlier and later ones with its name. Stored volumes of 0.5 or
	// older lack it.
	LabelID = "meshswarm.volume-id"
	// LabelFilled is on a volume whose files came from elsewhere: from another node, a snapshot or an archive.
	LabelFilled = "meshswarm.filled"
	// LabelRestoredFrom is on a volume that a user has restored under a new name. Its other labels are the original's.
	LabelRestoredFrom = "meshswarm.restored-from"
	// LabelForkOf is on a fork, and has the name of the original.
	LabelForkOf = "meshswarm.fork-of"
)

// The actions of a state.VolumeRequest.
const (
	// List returns the volumes with the label of VolumeRequest.Stack. Their UsedBy has only containers that are neither
	// tasks nor the node's helpers.
	List = "list-stack"
	// Discard removes the volume with the request's Name, Stack and ID, if it still exists. The answer's Users are the
	// tasks and helpers that have yet to let go of it.
	Discard = "discard"
	// DropUnchanged is Discard for the volume of a project's path. It stays unless it is empty, or has only unchanged
	// files that git tracks.
	DropUnchanged = "drop-unchanged"
)

// Creator returns the stack whose task has created a volume on a node's own disk in this swarm, or "".
func Creator(v *volume.Volume, swarmID string) string {
	if WhyNoCreator(v, swarmID) != "" {
		return ""
	}
	return v.Labels[state.LabelStack]
}

// WhyNoCreator returns why a volume does not count as created by the stack in its label, or "".
func WhyNoCreator(v *volume.Volume, swarmID string) string {
	switch labels := v.Labels; {
	case v.Driver != "local" || v.Options["device"] != "" || v.Options["type"] != "":
		return "has a driver or a device, whose data may be older than the stack"
	case labels[LabelForkOf] != "":
		return "is a fork, with data that was set aside"
	case labels[LabelRestoredFrom] != "":
		return "was restored under this name by a user"
	case labels[state.LabelSwarm] != swarmID || labels[state.LabelService] == "":
		return NotCreated
	case labels[LabelFilled] != "" && labels[LabelID] == "":
		return "was moved or restored by version 0.5 or older, which did not record for whom"
	}
	return ""
}

// NotCreated is why a stack's removal leaves a volume that the stack has only used.
const NotCreated = "was not created by this stack"

// Is reports whether a node's volume is the discarded one, and not another with its name.
func Is(d state.Discard, v state.Volume) bool {
	return d.Name == v.Name && d.Stack == v.Stack && d.ID == v.ID
}

// IsDiscarded reports whether a volume that a node reports is one of its discards.
func IsDiscarded(n *state.Node, v state.Volume) bool {
	return slices.ContainsFunc(n.Discards, func(d state.Discard) bool { return Is(d, v) })
}

// Hide removes the discarded volumes from what a node has reported, so that no task follows them. It replaces the
// node's lists instead of changing them.
func Hide(n *state.Node) {
	if len(n.Discards) == 0 {
		return
	}
	hidden := map[string]bool{}
	n.SetVolumes(slices.DeleteFunc(slices.Clone(n.Volumes), func(v state.Volume) bool {
		hidden[v.Name] = IsDiscarded(n, v)
		return hidden[v.Name]
	}))
	n.Paths = slices.DeleteFunc(slices.Clone(n.Paths), func(p state.DataPath) bool { return hidden[p.Volume] })
	if len(n.Paths) == 0 {
		n.Paths = nil
	}
}

// Settle is Hide for a fresh report. It first forgets the discards that are done, and that the report no longer lists.
func Settle(n *state.Node) {
	if len(n.Discards) == 0 {
		return
	}
	n.Discards = slices.DeleteFunc(slices.Clone(n.Discards), func(d state.Discard) bool {
		return d.Done && !slices.ContainsFunc(n.Volumes, func(v state.Volume) bool { return Is(d, v) })
	})
	Hide(n)
}

// InTheWay returns the discards of a task's node that the task would otherwise mount. n may be nil.
func InTheWay(n *state.Node, t *state.Task, c *swarm.ContainerSpec, labels map[string]string) (found []state.Discard) {
	if n == nil || len(n.Discards) == 0 {
		return nil
	}
	named := state.TaskVolumes(t, c, labels, n.Description)
	for _, d := range n.Discards {
		isUnnamed := state.IsKept(d.Name) && d.Service == t.ServiceName
		if !d.Done && (isUnnamed || slices.Contains(named, d.Name)) {
			found = append(found, d)
		}
	}
	return found
}
