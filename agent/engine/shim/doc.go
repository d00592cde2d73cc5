// Package shim is the process beside each container of the built-in engine. It lives as long as the container, and does
// not depend on the engine: so containers go on while the node is restarted or upgraded.
//
// A shim is this program, started as "meshswarm shim DIR", in the namespaces that its container shares with others. It
// calls the OCI runtime, or runs a program directly (the sandbox that owns a task's network). It writes the output to
// the container's log, and the exit code to a file. On a socket in DIR it takes requests of the engine: signals, other
// processes in the container, connections to its input and output, and the start of other containers in the same
// namespaces. Nobody else can enter them: a process without privileges cannot join the namespaces of another.
//
//	protocol.go   the files of a container's folder, and the messages
//	client.go     the engine's side
//	main.go       the process: start, wait, exit code; panic.go: why gVisor has failed
//	server.go     requests
//	native.go     root file systems for runtimes without a kernel of their own
//	limits.go     what a container may use; memory.go: how much memory it uses
//	output.go     the log, its rotation, and who else reads the output
package shim
