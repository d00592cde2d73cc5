// Package manager is the control plane of one manager of a swarm.
//
// New constructs a Manager, and Run runs it (manager.go): the control port (agent/rpc), raft, and while this manager
// leads, the scheduler (sched), the sessions of the nodes (agent/manager/dispatch), cluster volumes (agent/volume/csi)
// and the loops of this package. A Supervisor (supervisor.go) starts and stops managers as the role in the node's
// certificate changes, and repairs their storage; the node's tasks and their connections do not notice.
//
// The rest of the node and the API see the swarm as a Cluster (cluster.go), which also raises the swarm's level once
// all nodes support the next one.
//
//	jobs                  jobs.go runs what the node adds: metrics and notifications, and the leader's deploys and
//	                      backups
//	a new swarm           bootstrap.go: the defaults of its settings, such as subnet sizes and raft's snapshot
//	                      interval
//	members of raft       raft_members.go: who they are, and at which addresses
//	promotion, demotion   roles.go has the leader's steps. The node follows its new certificate in agent/identity.go
//	the CA                ca_rotation.go starts a rotation, agent/manager/dispatch/ca_rotation.go renews the nodes'
//	                      certificates, and secrets/ca_rotation.go signs; own_certificate.go renews this manager's
//	                      when no other can
//	autolock              autolock.go
//	leases of volumes     lease.go
//	docker run --network  attach.go creates the tasks for such containers
//	an aborted join       withdraw.go
//
// Nodes send requests to the leader with a Client (client.go). Each of its methods is in the same file as its handler.
//
// The package leaves the node's disk, and everything that a worker also does, to others. No goroutine outlives Run.
package manager
