// Package sched makes the leader's decisions: it creates tasks for services, assigns them to nodes and gives them
// addresses, and keeps them running as their services require. It does no IO: it reads the store, and changes it
// through a Proposer.
//
// Leader.Run runs for one term. One goroutine follows the store's watch, and another makes the decisions, in passes
// (loop.go). A pass works on the board (board.go), the leader's own indexed copy of the store, and runs the parts one
// after another:
//
//	allocator     networks get subnets, nodes mesh addresses, services virtual IPs and ports, tasks addresses
//	enforcer      tasks whose node no longer has what they need are evicted
//	orchestrator  places (slots, nodes) of services and jobs: create, scale, remove; with the restart supervisor,
//	              the updater (hooks, updates, rollbacks, rebalances), the automatic rebalance and schedules
//	scheduler     pending tasks get a node, or the reason why there is none
//	reaper        deletes what is no longer needed: history, removed tasks, services, revisions, networks
//
// Each part drafts changes (draft.go) on the board, so that the next one sees them in the same pass: a service that was
// just created has assigned tasks after one round of consensus. At the end of the pass, the draft is proposed in
// batches. If the store refuses a batch because of a conflicting change, its drafts are reverted on the board and
// decided again. No decision is ever based on a draft that the store has not accepted.
//
//	which nodes fit       filter.go, generic_resources.go; constraint.go, with its keys in constraint_check.go;
//	                      flapping.go: nodes that keep going down
//	which node is best    ranking.go, spread.go, scheduler.go; rebalance*.go: moves to new nodes
//	tasks and their data  data.go, by the ties of internal/placement; data_room.go: room for those that share
//	                      volumes; volume_sets.go: replication; cluster_volumes.go: CSI
//	how many tasks        orchestrator.go, replicated.go, global.go, scaledown.go
//	restarts              restart.go, backoff.go; unreachable.go: the tasks of a silent node; handover.go: of a
//	                      drained node
//	updates, rollbacks    updater.go, rollout.go, update_*.go; the defaults are in raft/state/defaults.go;
//	                      seeded_*.go: who stops before the files in a volume are updated
//	readiness             readiness.go: the ports that a new task must open, and the automatic update order;
//	                      agent/task/ports.go watches them, and raft/state/readiness.go has those of old tasks
//	jobs and hooks        runs.go with internal/cron: schedules; one_off.go, temporary.go; hooks.go: pre_start. The
//	                      other hooks are in agent/docker/hooks.go
//	stopped stacks        stopped.go; stopped_order.go: who stops and starts first
//	secrets, configs      rotation.go
//	addresses, ports      allocator.go, subnet.go, endpoint.go, hostport.go
//	service explain       explain*.go, filter_reasons.go
//
// Nothing important is only in memory: addresses in use, restart attempts, the delay of a replacement and the state of
// a rolling update are read from the store at the start of a term. The only additional state in memory (which workers
// of an update wait out the delay) costs at most an early next step when the leader changes.
//
// With Config.Clock and Config.NewID, a run is deterministic: ties are broken by ID, and there is no randomness. So
// give each new rule a scenario in testdata, and review its golden result:
//
//	go test ./sched -run TestScenarios -update
//
// Overlap, CheckConstraints and CheckPreferences validate specs for the API, Explain explains decisions, and UpToDate
// determines which tasks an update does not replace. Package sched/assign computes what each node is told, and
// sched/volumeset decides about replicated volumes.
//
// The rules are those of Swarm. DESIGN.md describes where and why they differ.
package sched
