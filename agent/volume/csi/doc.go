// Package csi provides cluster volumes: storage that a CSI plugin creates, attaches to nodes and mounts there. Other
// packages use only Node: as executor.ClusterVolumes for the node's tasks, and as manager.ClusterVolumes on the leader.
//
// Start with controller.go, the leader's control loop, and node.go, which mounts volumes before a task starts.
//
// The leader decides by the tasks in the store: a volume belongs on a node while a task there uses it and has not
// ended. Each step is recorded before it is taken, and CSI's calls may be repeated, so the next leader continues where
// the last one ended. A node requests a grant from the leader before it mounts a volume. The leader requests the
// release of a volume before it detaches it, and the node refuses while a container may still write to it. On its own,
// a node unmounts what the leader no longer requests, and it unmounts everything when it leaves the swarm.
//
// Node.Lead has one goroutine that follows the store, and one for each volume with something to do. Node.Run unmounts
// idle volumes. Which volume a task gets is decided in sched/cluster_volumes.go. Users' commands arrive in
// agent/apiserver/volumes.go and agent/manager/control/cluster_volumes.go.
package csi
