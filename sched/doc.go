// Package sched makes the leader's decisions: it creates tasks for services, assigns them to nodes and gives them
// addresses, and keeps them running as their services require. It does no IO: it reads the store, and changes it
// through a Proposer.
//
// Leader.Run runs for one term. One goroutine follows the store's watch, and another makes the decisions, in passes
// (loop.go). The decisions are divided among parts, each a type in files of its name. A part holds only parts that come
// before it in this list, so it can be read without those that follow. parts.go connects them, and parts.decide is the
// order of a pass.
//
//	board         the leader's indexed copy of the store, and a queue of work for each step of a pass
//	draft         the changes of the current pass
//
// These parts answer questions, and draft nothing:
//
//	startOrder    whether a new task starts before or after the old one stops, and when
//	stackOrder    which services of a stack stop or start first
//	assessor      which places (slots, nodes) of a service are vacant or stale
//	ranker        which node is best for a task, and which loses one first
//	dataRoom      which node has room for tasks that share volumes
//	explainer     `service explain`
//
// These parts decide:
//
//	enforcer      evicts tasks whose node no longer has what they need, and gives up those of dead nodes
//	allocator     subnets, mesh addresses, virtual IPs, ports and the addresses of tasks
//	scheduler     gives pending tasks a node, or the reason why there is none
//	taskFactory   builds new tasks, with the ports that they must open (agent/worker/ports.go watches those)
//	seeder        stops tasks while the files in their volume are updated
//	updater       rolling updates and rollbacks; the defaults are in state/defaults.go
//	hooks         pre_start hooks and one-off commands; the other hooks are in agent/worker/executor/hooks.go
//	runs          the runs of scheduled jobs, with state/cron
//	adopter       the tasks of a node that is down
//	restarter     replaces tasks that have ended, or whose node is lost or drained
//	scaler        creates and removes tasks until a service or job has the right number
//	stopper       `stack stop` and `stack start`; package sleep does both by itself for idle stacks
//	rebalancer    moves tasks to even out their spread
//	orchestrator  calls the parts from seeder to rebalancer for each service that has changed
//	reaper        deletes what is no longer needed: history, removed tasks, services, revisions, networks
//
// A draft is on the board immediately, so the next part sees it in the same pass: a service that was just created has
// assigned tasks after one round of consensus. At the end of the pass, the draft is proposed in batches. If the store
// refuses a batch because of a conflicting change, its drafts are reverted on the board and decided again. No decision
// is ever based on a draft that the store has not accepted.
//
// A place is a slot of a service, or a node for a global service. To mark something is to queue it for the next pass.
// A held task has the desired state READY: its node prepares it, but does not start it until the leader releases it.
//
// The other files have the entries of the board, and rules that belong to no part: filter.go and package constraint say
// which nodes fit, ranking.go which is best, package locality where data lives, and backoff.go when a crash loop goes
// on. rotation.go is a loop of its own, for secrets and configs.
//
// Nothing important is only in memory: addresses in use, restart attempts, the delay of a replacement and the state of
// a rolling update are read from the store at the start of a term. What the parts keep beyond that, such as which
// workers of an update wait out the delay, at most shifts a step in time when the leader changes.
//
// With Config.Clock and Config.NewID, a run is deterministic: ties are broken by ID, and there is no randomness. So
// give each new rule a scenario in testdata, and review its golden result:
//
//	UPDATE=1 go test ./sched -run TestScenarios
//
// Overlap and CheckPreferences validate specs for the API, Explain explains decisions, and UpToDate determines which
// tasks an update does not replace. Package sched/assign computes what each node is told, and sched/volumeset decides
// about replicated volumes.
//
// The rules are those of Swarm. DESIGN.md describes where and why they differ.
package sched
