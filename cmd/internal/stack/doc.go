// Package stack has the commands for stacks. A deploy loads the Compose files (cmd/compose), compares them with the
// swarm, and turns the difference into a plan, which it prints or carries out.
//
//	the commands        deploy.go, remove.go, rollback.go, history_list.go; stack.go has the others
//	loading             project.go makes a stack behave like the Compose project; build.go builds its images
//	the plan            state.go reads the swarm; plan.go, services.go and diff.go compare the files with it
//	parts of the plan   images.go, sites.go, publish.go, volumes.go, shared_volumes.go, unnamed_volumes.go
//	the order of steps  order.go (dependencies, hooks); handover.go (routes that move to another service)
//	checking first      check.go asks the managers for a dry run
//	waiting             wait.go (dependencies, hooks, the end); progress.go displays it
//	history             history.go records a deploy; the managers keep it in agent/internal/control/deploys.go
//
// The command writes a stack's history, because nothing else knows the whole stack. The leader judges the outcome of a
// deploy that nobody waited for. A rollback is an ordinary plan whose services come from an entry in the history.
package stack
