// Package manager is the control plane of one manager of a swarm.
//
// New constructs a Manager, and Run runs it (manager.go): the control port (agent/rpc), raft, and while this manager
// leads, the scheduler (sched), the sessions of the nodes (agent/dispatch), cluster volumes (agent/csi) and the loops
// of this package. A Supervisor (supervisor.go) starts and stops managers as the role in the node's certificate
// changes, and repairs their storage; the node's tasks and their connections do not notice.
//
// The rest of the node and the API see the swarm as a Cluster (cluster.go). This package decides:
//
//   - who is in raft, at which address (raft_members.go), and which nodes are managers (roles.go);
//   - the swarm's CA and its rotation (ca_rotation.go), and what seals the managers' keys (autolock.go);
//   - what a new swarm consists of (bootstrap.go), and the level that all of its programs know (cluster.go);
//   - the tasks for containers of `docker run --network` (attach.go).
//
// Nodes send requests to the leader with a Client (client.go). Each of its methods is in the same file as the handler:
// attach.go, raft_members.go, roles.go, withdraw.go.
//
// What the package leaves to others: what is on the node's disk, and everything that a worker also has. No goroutine
// outlives Run.
package manager
