// Package local has the commands for the node on this machine. It needs Linux.
//
//	up              up.go declares the flags; up_run.go runs the node in the foreground, and spawn.go in the
//	                background; up_parent.go becomes its parent process; up_runtime.go changes its runtime;
//	                up_greet.go prints the welcome; up_proxy.go checks the HTTP proxy
//	down, leave     down.go
//	boot            boot.go, boot_systemd.go, boot_cron.go; the unit is meshswarm.service, and boot_move.go
//	                moves a running node into it; unit.go finds the unit of a process
//	shutdown        shutdown.go notices the machine's shutdown, and says whether the node can stop in order then
//	restore         restore.go
//	uninstall       uninstall.go, uninstall_needed.go; the node's part is agent/uninstall.go
//	node add        enroll*.go: the hidden command that cmd/internal/enroll runs on the new machine
//	steps for root  root_steps.go finds them, for `node add --sudo` and doctor; enroll_root.go runs them
//	shared homes    shared_home.go keeps the nodes of several machines apart, with cmd/internal/nodelock
//	the node's log  logfile.go
//	the machine     neighbours.go recognizes Docker Swarm and Compose; namespaces.go explains why user namespaces
//	                are closed
//
// To add a flag to up, declare it in up.go, and give it a field in agent/node/config/config.go, which also has its
// default and its check.
package local
