// Package local has the commands for this machine's node: up, down, leave, boot, restore and uninstall. It
// needs Linux.
//
// up.go declares the node's flags, whose values are fields of the agent's configuration. up_run.go runs the node in the
// foreground, and spawn.go starts it in the background. neighbours.go recognises Docker Swarm and Compose.
package local
