// Package service has the commands for services and their tasks. The file of a command has its name.
//
// options.go declares the flags of create and update, spec.go converts them into a new spec, and change*.go applies
// them to an existing one. task_container.go reaches the containers of tasks on other nodes, for exec, top and stats.
package service
