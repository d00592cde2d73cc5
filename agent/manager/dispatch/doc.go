// Package dispatch connects the leader with the nodes: assignments go down, the status of tasks comes up.
//
//	Dispatcher  on the leader: holds one session per node (session.go), stores the node's facts (facts.go), sends
//	            its assignments (sender.go), and stores the statuses of its tasks (status.go)
//	Joiner      on the leader: admits new nodes by their join token (joiner.go), and renews certificates
//	            (joiner_renewal.go; after a change of the CA, ca_rotation.go)
//	Authorizer  on every manager: decides who is still a member, and disconnects the others (authorize.go)
//	Client      on every node: finds the leader, keeps the session, receives assignments, delivers statuses
//	            (client.go)
//	Renewer     on every node: replaces the node's certificate in time (renewer.go)
//
// These rules are explained at the top of their files:
//
//	failure_detector.go  when a silent node counts as down; deafness.go: when the leader itself cannot listen
//	arrival.go           how long a new leader waits for nodes; client_follow.go: how they learn of it
//	low_water.go         when a change is in effect on all nodes. A task's stop signal waits for that, so that no
//	                     client still connects to it
//	usage.go             how the leader learns that a stack is idle, or has to wake up
//	cloned_node.go       how a clone is told from a node that has moved
//
// # A new message between nodes
//
//   - Something that a node is or has: a field of Facts (messages.go). The session sends them again after each change
//     (Client.Refresh), and describe (facts.go) copies them to the store's Node.
//   - What became of a task: its swarm.TaskStatus, through Client.Report. It arrives at least once, even if the leader
//     changes.
//   - Something that a node must know or do: a field of its assignments (state/assignments.go), set by
//     sched/assign.
//   - A request to the leader: a row in agent/rpc/routes.go. In agent/manager, put its handler beside the Client method
//     that calls it, register it in Cluster.routes, and state who may call it in access_test.go.
//   - A request to a node, or a stream of any kind: send it through the mesh, to the node's port 4791. It needs an
//     api.Route that is served ByNamedNode or ByMeshPort (docs/contributing/new-route.md). agent/DESIGN.md
//     compares this path with the reverse streams, which get no new kinds.
//
// # Sessions
//
// A session is one full-duplex stream (rpc.Stream). The node begins with its Facts and a digest of the assignments that
// it has; the leader answers with a welcome and the assignments that differ. From then on both sides send what they
// have, or an empty message after a heartbeat period of silence (heartbeat.go). Deltas are numbered: a node that finds
// a gap requests all assignments again. A large delta is sent in parts (More), which take effect when the last one has
// arrived (client_assignments.go). What many nodes need is encoded once for all of them, and sent before the delta that
// refers to it, in messages that are not JSON (assign.IsShare). Statuses travel in numbered batches, one at a time. The
// node repeats each until the leader has stored it, and again if a later leader lacks it (outbox.go).
//
// The leader updates the nodes in rounds. A commit wakes the sessions of the nodes that it concerns (assign.Assigner).
// Whatever is committed before all of them have computed their updates belongs to the next round, so a thousand
// sessions send the same update, and it is encoded once. After a quiet period a round begins at once; a busy leader
// spends at most half of its time on rounds. Statuses are stored in the same way: at once after a quiet period, and
// otherwise in batches.
//
// # Trust
//
// A worker reports on its own tasks only, and the observed state of a task only advances. Secrets and configs are not
// part of the assignments: a node that prepares a task fetches those that were granted to the task (content.go), and
// keeps none. A manager's request for the logs of a task or for a node's volumes goes through the session; the node
// answers with a request of its own, whose body is the stream (reverse_stream.go). For everything else a manager calls
// port 4791 of the node in the mesh. So it never dials the host address of a worker.
//
// Package sched/assign computes the assignments. The store changes through a Proposer, which has a fake in the tests.
package dispatch
