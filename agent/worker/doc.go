// Package worker runs the tasks that a node is assigned.
//
// A Worker gets the whole set of assigned tasks (Assign) and takes each of them through Docker Swarm's states, one
// transition at a time. An Executor is its only view of a container runtime. Each new status is reported through
// Config.Report, and recorded in one sealed file, so that a restarted node continues where it was.
//
//	ACCEPTED → PREPARING → READY → STARTING → RUNNING → COMPLETE
//	              └ REJECTED          └ FAILED            SHUTDOWN, when ordered to stop
//
// A task stays READY until more than READY is desired. An error ends the task: as REJECTED before STARTING, and as
// FAILED from there on. An ErrTemporary does not: the same step is repeated after a second, and the status contains the
// reason. A task that is no longer assigned is stopped, and everything that is left of it is removed. One that was
// stopped with its machine or its engine ends as SHUTDOWN, so that it is replaced and uses up no attempt.
//
// Only a few tasks create or start their containers at the same time (start_queue.go, turns.go). A task has no place
// in that queue while it waits for anything else, such as its image or its health check.
//
// A node that finds no leader after its start begins ended tasks again from ACCEPTED, where that is safe
// (leaderless.go, with the decision in leaderless_rule.go). No leader has heard of their end, so it adopts them.
//
// A node that stops, or starts tasks without a leader, keeps the order of their depends_on (order.go).
//
// Config.Drain is called between the order to stop and the stop signal. It waits until no node sends the task new
// flows, and the old ones have ended. The task's grace period bounds it, and if it fails, the task stops anyway.
//
// The error in a status is a reason.Message, so that a viewer sees the node's own words and nothing that they quote. An
// executor builds its errors with reason.Errorf for that.
//
// The node decides whether a task that exits with code 0 has run once, or is a server to be restarted (exits.go).
//
// The node observes which ports a task listens on, and which volumes it has (ports.go). These observations travel in
// the PortStatus of the task's status. So they arrive with the state that they belong to, and need no second channel,
// retry or record.
//
// Concurrency: Run owns one goroutine per task, one that saves the record, and one that removes what earlier processes
// have left behind. Only its task's goroutine calls a Controller, one call at a time.
//
// Not here: which tasks there are (agent/manager/dispatch receives them), containers (agent/worker/executor), networks
// and draining (agent/node/dataplane). Package workertest has an executor in memory, and the conformance suite for
// executors.
package worker
