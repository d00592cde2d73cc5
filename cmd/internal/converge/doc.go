// Package converge shows the progress of a command that changes one service, until the change has its outcome. It
// judges nothing: the leader does that (api.RouteVerdict), by the rules for the services of a deploy.
//
//	converge.go    asks for the verdict until there is an outcome
//	progress.go    draws a verdict with the lines of the docker command, and task_line.go the line of one task
//	failure.go     turns a failure into an error with the next step
//	leader.go      refuses managers that give no verdicts, and outlasts elections
package converge
