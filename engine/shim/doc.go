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
// Start with protocol.go, which has the files of a container's directory and the messages, and main.go, which has the
// container's life. client.go is the engine's side.
package shim
