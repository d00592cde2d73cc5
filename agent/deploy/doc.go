// Package deploy decides what a deploy of a stack does next, and what its outcome is. It does no I/O of its own: Step
// takes a stack's history, a view of its services and the time, and returns the changes to make. The leader commits
// them together with the deploy's progress (agent/manager/control).
//
//	the view      swarm.go
//	the gate      gate.go refuses a change that would harm data, whichever command asks for it
//	the plan      plan.go orders the steps; hooks.go finds what precedes the hooks; handover.go moves routes between
//	              services; diff.go compares specs
//	the run       queue.go decides which deploy of a stack runs; step.go makes its steps; await.go has the conditions;
//	              overtake.go makes later steps while one waits
//	the outcome   judge.go judges one service by its tasks (tasks.go) and sites (sites.go); verify.go judges the
//	              deploy, and one_service.go a command's change; last_lines.go chooses what to show of a failed task's
//	              log
//	the way back  undo.go, with data.go for the services that stay, and files.go for shared files; rollback.go plans a
//	              rollback; guards.go and protections.go have what neither takes back
//	the history   history.go
//	stack stop    stopped.go has what a stop means for a deploy, and a deploy for a stopped stack
//
// A deploy never changes a service whose pre_start hook is running, and no deploy leaves the queue while one runs.
//
// The scenarios that test the package run it with the real scheduler and API, in agent/manager/control.
package deploy
