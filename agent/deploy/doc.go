// Package deploy decides what a deploy of a stack does next, and what its outcome is. It does no I/O: Step takes a
// stack's history, a view of its services and the time, and returns the changes to make. The leader commits them
// together with the deploy's progress (agent/manager/control).
//
//	the view      swarm.go
//	the plan      plan.go orders the steps; hooks.go finds what precedes the hooks; handover.go moves routes between
//	              services; diff.go compares specs
//	the run       queue.go decides which deploy of a stack runs; step.go makes its steps; await.go has the conditions;
//	              overtake.go makes later steps while one waits
//	the outcome   judge.go judges one service by its tasks (tasks.go) and sites (sites.go); verify.go judges the
//	              deploy, and one_service.go a command's change; last_lines.go chooses what to show of a failed task's
//	              log
//	undoing       undo.go, with guards.go and data.go for what it must not take back; files.go for shared files
//	the history   history.go
//	stack stop    stopped.go has what a stop means for a deploy, and a deploy for a stopped stack
//
// A deploy never changes a service whose pre_start hook is running, and no deploy leaves the queue while one runs.
//
// The scenarios that test the package run it with the real scheduler and API, in agent/manager/control.
package deploy
