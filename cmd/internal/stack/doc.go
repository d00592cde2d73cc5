// Package stack has the commands for stacks. A deploy loads the Compose files (cmd/compose), builds their images,
// creates the networks, secrets and configs, and submits all services in one request. The leader carries that out
// (agent/deploy), and the command only watches.
//
//	the commands        deploy.go, remove.go, rollback.go, history_list.go; stack.go has the others
//	loading             project.go loads the Compose project; build_choice.go decides which images build.go builds
//	the plan            state.go and history.go read the swarm; plan.go, contents.go, networks.go and services.go
//	                    compare the files with it
//	parts of the plan   images.go, sites.go, volumes.go, shared_volumes.go, unnamed_volumes.go;
//	                    corrections.go has the keys that Docker ignores; files.go the project's files
//	the defaults        defaults.go applies those of the stack; defaults_adopt.go explains newer ones
//	what it says        notes.go prints a note once; interruptions.go and renames.go warn beforehand
//	checking first      check.go asks the managers for a dry run; network_room.go counts addresses;
//	                    deployer.go asks what a deployer may not deploy
//	the deploy          request.go describes it, submit.go sends it and follow.go watches it; report.go explains
//	                    a failure
//
// A rollback is an ordinary deploy whose services come from an entry in the history.
package stack
