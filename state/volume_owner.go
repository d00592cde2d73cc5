package state

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"
)

// A volume's own labels record which stack has created it. A node writes them when a task first needs the volume, no
// engine changes them afterwards, and they move with the volume. So a volume that existed before, or that a stack
// declares as external, never names that stack as its creator.

// Labels of volumes.
const (
	// LabelVolumeID is a random text that tells a volume from earlier and later ones with its name. Stored volumes of
	// 0.5 or older lack it.
	LabelVolumeID = "meshswarm.volume-id"
	// LabelFilled is on a volume whose files came from elsewhere: from another node, a snapshot or an archive.
	LabelFilled = "meshswarm.filled"
	// LabelRestoredFrom is on a volume that a user has restored under a new name. Its other labels are the original's.
	LabelRestoredFrom = "meshswarm.restored-from"
	// LabelForkOf is on a fork, and has the name of the original.
	LabelForkOf = "meshswarm.fork-of"
)

// The actions of a VolumeRequest.
const (
	// VolumesListStack returns the volumes with the label of VolumeRequest.Stack. Their UsedBy has only containers that
	// are neither tasks nor the node's helpers.
	VolumesListStack = "list-stack"
	// VolumesDiscard removes the volume with the request's Name, Stack and ID, if it still exists. The answer's Users
	// are the tasks and helpers that have yet to let go of it.
	VolumesDiscard = "discard"
	// VolumesDropUnchanged is Discard for the volume of a project's path. It stays unless it is empty, or has only
	// unchanged files that git tracks.
	VolumesDropUnchanged = "drop-unchanged"
)

// VolumeCreator returns the stack whose task has created a volume on a node's own disk in this swarm, or "".
func VolumeCreator(v *volume.Volume, swarmID string) string {
	if WhyNoCreator(v, swarmID) != "" {
		return ""
	}
	return v.Labels[LabelStack]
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
	case labels[LabelSwarm] != swarmID || labels[LabelService] == "":
		return NotCreatedByStack
	case labels[LabelFilled] != "" && labels[LabelVolumeID] == "":
		return "was moved or restored by version 0.5 or older, which did not record for whom"
	}
	return ""
}

// NotCreatedByStack is why a stack's removal leaves a volume that the stack has only used.
const NotCreatedByStack = "was not created by this stack"

// IsSameVolume reports whether a node's volume is the discarded one, and not another with its name.
func IsSameVolume(d Discard, v Volume) bool {
	return d.Name == v.Name && d.Stack == v.Stack && d.ID == v.ID
}

// IsDiscarded reports whether a volume that a node reports is one of its discards.
func IsDiscarded(n *Node, v Volume) bool {
	return slices.ContainsFunc(n.Discards, func(d Discard) bool { return IsSameVolume(d, v) })
}

// HideDiscarded removes the discarded volumes from what a node has reported, so that no task follows them. It replaces
// the node's lists instead of changing them.
func HideDiscarded(n *Node) {
	if len(n.Discards) == 0 {
		return
	}
	hidden := map[string]bool{}
	n.SetVolumes(slices.DeleteFunc(slices.Clone(n.Volumes), func(v Volume) bool {
		hidden[v.Name] = IsDiscarded(n, v)
		return hidden[v.Name]
	}))
	n.Paths = slices.DeleteFunc(slices.Clone(n.Paths), func(p DataPath) bool { return hidden[p.Volume] })
	if len(n.Paths) == 0 {
		n.Paths = nil
	}
}

// SettleDiscards is Hide for a fresh report. It first forgets the discards that are done, and that the report no longer
// lists.
func SettleDiscards(n *Node) {
	if len(n.Discards) == 0 {
		return
	}
	n.Discards = slices.DeleteFunc(slices.Clone(n.Discards), func(d Discard) bool {
		return d.Done && !slices.ContainsFunc(n.Volumes, func(v Volume) bool { return IsSameVolume(d, v) })
	})
	HideDiscarded(n)
}

// DiscardsInTheWay returns the discards of a task's node that the task would otherwise mount. n may be nil.
func DiscardsInTheWay(n *Node, t *Task, c *swarm.ContainerSpec, labels map[string]string) (found []Discard) {
	if n == nil || len(n.Discards) == 0 {
		return nil
	}
	named := TaskVolumes(t, c, labels, n.Description)
	for _, d := range n.Discards {
		isUnnamed := IsKept(d.Name) && d.Service == t.ServiceName
		if !d.Done && (isUnnamed || slices.Contains(named, d.Name)) {
			found = append(found, d)
		}
	}
	return found
}
