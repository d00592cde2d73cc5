// Package assign computes the assignments of each node: its tasks, and those networks, services, endpoints and nodes of
// the swarm that it needs to carry the tasks' packets (state.Assignments). Package sched decides what runs where.
//
// On the leader, an Assigner follows the store's commits, and recomputes only what each commit changed. It keeps a row
// for each entry in the assignments of any node, and lists the rows in topics: one for all nodes, one per network, one
// per node. A Subscription records what a node has of these topics; its Next returns the Update that the node needs.
//
// Changes for several nodes are sent in shares: the changes of one topic, encoded and compressed once for all of them.
// On the node, a Set assembles them. Package agent/manager/dispatch transports both. A new session resumes from the
// node's Digest, with any leader.
//
// An Assigner is safe for concurrent use. A Subscription and a Set must be used by one goroutine at a time. None has a
// goroutine of its own. Package assigntest computes the same result with a simple function of a view, for tests.
//
// To send nodes something new, add it to state/assignments.go and compute it here. On the node,
// agent/node/dataplane/tables.go reads it for the data plane, and agent/worker for tasks.
//
// Costs and reasons: sched/DESIGN.md, "Assignments".
package assign
