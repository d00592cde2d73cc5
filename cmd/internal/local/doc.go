// Package local has the commands for the node on this machine. It needs Linux.
//
// Most files begin with the name of their command. Start with up.go: up_run.go runs the node in the foreground, and
// spawn.go in the background. `leave` is in down.go. enroll.go is the hidden command that `node add` runs on a new
// machine, and root_steps.go finds what only root can do there.
//
// To add a flag to up, declare it in up.go, and give it a field in agent/node/config/config.go, which also has its
// default and its check.
package local
