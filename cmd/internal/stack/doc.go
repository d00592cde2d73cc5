// Package stack has the commands for stacks. A deploy loads the Compose files (cmd/compose), builds their images,
// creates the networks, secrets and configs, and submits all services in one request. The leader carries that out
// (agent/deploy), and the command only watches.
//
// Start with deploy.go. plan.go compares the files with the swarm, check.go asks the managers for a dry run, submit.go
// sends the deploy, follow.go watches it, and report.go explains a failure.
//
// A rollback is an ordinary deploy whose services come from an entry in the history.
package stack
