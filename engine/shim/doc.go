// Package shim is the process beside each container of the built-in engine. It lives as long as the container, and does
// not depend on the engine, so containers keep running while the node is restarted or upgraded.
//
// A shim is this program, started as "meshswarm shim DIR", in the namespaces that its container shares with others. It
// starts the native runtime's launchers, calls another OCI runtime, or runs this program directly, as for the copier of
// volumes. It writes the output to the container's log, and the exit code to a file. On a socket in DIR it takes the
// engine's requests: signals, other processes in the container, connections to its input and output, and the start of
// other containers in the same namespaces. Only the shim can do the last, because a process without privileges cannot
// join the namespaces of another.
//
// The sandbox that owns a task's network runs within its shim. That starts the task's shim, passes the sandbox on to
// it, and ends. So a running task has one process beside it.
//
//	protocol.go   the files of a container's directory, and the messages
//	client.go     the engine's side; paused.go: pauses that the engine has not made
//	start.go      starting a shim, its lock, and cancelling a start
//	sandbox.go    a sandbox's container; takeover.go: how it moves to the shim of its task
//	main.go       the container's life: start, wait, exit code; panic.go: why gVisor has failed
//	prepare.go    what is set up before the start; rootfs.go: root file systems for runtimes in the machine's kernel
//	process.go    starting processes, under the supervisor if there is one; finding those of a container
//	stop.go       pausing them with signals
//	server.go     requests; exec.go: other processes in the container
//	limits.go     what a container may use; memory.go: how much memory it uses; idle.go: whether it runs
//	streams.go    the container's input and output; copies.go: copying a process's output
//	output.go     the log, its rotation, and who else reads the output
package shim
