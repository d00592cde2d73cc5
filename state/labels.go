package state

import "time"

// LabelPrefix begins all labels of this program.
const LabelPrefix = "meshswarm."

// Labels of services, for settings that Docker's specs do not have. They are labels because clients that read a spec,
// change it and send it back keep labels, but lose fields that they do not know.
const (
	// LabelPublish is the prefix of labels that contain the addresses at which a published port listens, on the nodes
	// that have them: meshswarm.publish.5432/tcp=127.0.0.1, or several with commas. A port without such a label listens
	// wherever its node publishes ports.
	LabelPublish = "meshswarm.publish."
	// LabelUpdateTimeout is the time in which a new task of an update has to run. After that, the task counts as
	// failed.
	LabelUpdateTimeout = "meshswarm.update.timeout"
	// MinUpdateTimeout is the shortest LabelUpdateTimeout.
	MinUpdateTimeout = time.Second
	// defaultUpdateTimeout applies to services without LabelUpdateTimeout.
	defaultUpdateTimeout = 10 * time.Minute
	// LabelRebalance determines when the service is rebalanced: automatically when its spread has been uneven for a
	// while (RebalanceAuto), or only on request ("off", the default).
	LabelRebalance = "meshswarm.rebalance"
	RebalanceAuto  = "auto"
	// LabelVolumeWait is the time that a task waits for the node with its place's data, before it starts elsewhere with
	// an empty volume. Without the label, the task waits without limit. With 0s, the service is placed as if
	// its volumes were empty.
	LabelVolumeWait = "meshswarm.volumes.wait"
	// LabelUpdateSnapshot, whose only value is SnapshotOptional, lets an update go on if the snapshot before it fails.
	LabelUpdateSnapshot = "meshswarm.update.snapshot"
	SnapshotOptional    = "optional"
	// LabelRuntime, whose only value is GVisor, has the tasks run in gVisor, whatever their node's runtime is.
	LabelRuntime = "meshswarm.runtime"
	// LabelOwner (UID[:GID]) is the user to whom a task's files belong where the built-in engine emulates users.
	LabelOwner = "meshswarm.owner"
)

// Labels of the swarm's objects.
const (
	// LabelStack names the stack that an object belongs to (Docker's).
	LabelStack = "com.docker.stack.namespace"
	// LabelVersionOf is on secrets and configs that are a later version of another, and has the original's name.
	LabelVersionOf = "meshswarm.version.of"
)

// Labels of containers that a node has created in its engine.
const (
	LabelSwarm = "meshswarm.swarm"
	LabelNode  = "meshswarm.node"
	// LabelTask is on both containers of a task, LabelSandbox only on the sandbox. The value is the task's ID.
	LabelTask    = "meshswarm.task"
	LabelSandbox = "meshswarm.sandbox"
	// LabelAttached is on containers of docker run --network, and has an AttachedContainer as JSON.
	LabelAttached = "meshswarm.attached"
)

// Labels of volumes that a node has created in its engine, besides LabelSwarm and LabelNode. Volumes outlive tasks,
// services and the node's membership, so these labels use what stays the same: the machine, the service's name, the
// slot.
const (
	LabelHost    = "meshswarm.host"
	LabelService = "meshswarm.service"
	LabelSlot    = "meshswarm.slot"
)

// OptionMTU is the driver option that sets a network's MTU (Docker's name).
const OptionMTU = "com.docker.network.driver.mtu"

// LabelSwarmName is a label of the swarm with its name in notifications. The name in its spec is always "default", as
// in Docker.
const LabelSwarmName = "meshswarm.name"

// UpdateTimeout returns how long a new task of an update may take until it runs, and a hook until it has finished.
func UpdateTimeout(labels map[string]string) time.Duration {
	if d, err := time.ParseDuration(labels[LabelUpdateTimeout]); err == nil && d >= MinUpdateTimeout {
		return d
	}
	return defaultUpdateTimeout
}
