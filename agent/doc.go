// Package agent is a meshswarm node: it connects the other packages and runs them.
//
// The process of a node, its daemon, has a socket that serves Docker's API (agent/apiserver) and a client of the
// container engine. Below them runs one membership of a swarm after another, or none: the node resumes the one in its
// data directory, or creates or joins a swarm. A membership constructs its parts, and runs them in one errgroup: the
// data plane, the worker, the session with the leader, and on managers the control plane (agent/manager), which starts
// and stops with the role in the node's certificate.
//
// Calls go one way. The API asks the daemon for the present member, a membership knows of the daemon only the type
// process, and no part knows the membership.
//
//	The process
//	  node.go               the daemon: one membership after another
//	  api_backend.go        what the API gets from the node; init_join.go: swarm init, join and unlock
//	  builtin.go            starts and stops the built-in engine; engine_check.go: whether an engine answers
//	  shutdown.go           containers stop with the machine
//	  upgrade.go            begins an upgrade; handover.go: the old agent's side; takeover.go: the new one's
//	  metrics.go            the node's own Prometheus metrics; doctor.go: its checks, on request
//	Joining and leaving
//	  join.go               creates, joins or resumes a swarm; member.go: what the node stores about it
//	  uninstall.go          removes what remains of a node; agent/node/leave has leave and down
//	  membership*.go        construct and connect the parts; membership_run.go runs them
//	A member
//	  status.go             the node's state in docker info, and when up reports it as ready
//	  session.go            the session with the leader; session_handler.go: its requests for logs and volumes
//	  last_assignments.go   resuming without a leader; address.go: an address that is missing or changes
//	  manager_addrs.go      where the managers are; manager_dialer.go: connections to them
//	  identity.go           the certificate and its role; identity_renewal.go: its renewal
//	  task_proxy.go         managers reach this node and its tasks; peer_probe.go: which nodes it reaches
//	  container_attach.go   docker run --network
//	  stats.go              what the node measures; site_keys.go: the certificates of sites
//	A manager
//	  manager_jobs.go       the loops that a manager runs for the node; authority.go: the swarm's CA
//	  raft_recovery.go      storage that has failed; force_new_cluster.go: a lost quorum; restore.go: a backup
//
// The features are in the folders below, which the map in ARCHITECTURE.md describes.
// DESIGN.md explains how managers reach a node, the helper processes, and the reasons for the main decisions.
package agent
