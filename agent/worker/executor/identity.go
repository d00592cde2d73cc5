package executor

import (
	"github.com/docker/docker/api/types/filters"

	"github.com/meshswarm/meshswarm/state"
)

// Labels returns the labels that mark a container as belonging to a node. They are also set on a user's container that
// is attached to the swarm's networks.
func Labels(swarmID, nodeID string) map[string]string {
	return map[string]string{state.LabelSwarm: swarmID, state.LabelNode: nodeID}
}

// identity tells this node's containers and volumes from the others in an engine, by their labels.
type identity struct{ swarmID, nodeID, hostname string }

// labels returns the labels of what belongs to this node.
func (o identity) labels() map[string]string { return Labels(o.swarmID, o.nodeID) }

// taskLabels returns the labels of what belongs to a task of this node, and is removed with it at the latest.
func (o identity) taskLabels(taskID string) map[string]string {
	labels := o.labels()
	labels[state.LabelTask] = taskID
	return labels
}

// filter matches what this node owns.
func (o identity) filter() filters.Args {
	return filters.NewArgs(
		filters.Arg("label", state.LabelSwarm+"="+o.swarmID),
		filters.Arg("label", state.LabelNode+"="+o.nodeID),
	)
}

// owns reports whether a container with these labels belongs to this node and the task.
func (o identity) owns(labels map[string]string, taskID string) bool {
	return labels[state.LabelSwarm] == o.swarmID && labels[state.LabelNode] == o.nodeID &&
		labels[state.LabelTask] == taskID
}

// labelVolume adds the labels of a new volume of this node.
func (o identity) labelVolume(labels map[string]string) {
	labels[state.LabelSwarm], labels[state.LabelNode] = o.swarmID, o.nodeID
	labels[state.LabelHost] = o.hostname
	labels[state.LabelVolumeID] = state.NewID()
}
