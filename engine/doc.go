// Package engine is the built-in container engine, for nodes on machines without Docker or Podman.
//
// It runs in the node's process, but serves Docker's Engine API on a socket in the data directory, so that
// agent/worker/executor and the proxy of the node's API know only one kind of engine. A route that it lacks answers
// 501, and says what to use instead. agent/builtin.go starts the engine before everything that uses it, and ends it
// last.
//
// A container is a directory and a shim process (engine/shim), which keeps running while the node restarts. The
// shim calls an OCI runtime. The binary contains two: the native runtime (engine/native), which is our
// own because runc's libcontainer needs cgo, and gVisor (engine/gvisor). crun or runc can replace the first.
//
// No privileges are needed. A container with its own network gets a user and a network namespace, which others join
// through its shim. The sandbox of a task (netstack/sandbox) is such a container. It runs within its shim, and then
// within the task's. An account without a range of user IDs has a single user there, who owns all files. Other users
// are then emulated (engine/native/supervisor), or in gVisor recorded with each file (engine/gvisor/gofer).
//
// A build arrives as one archive with the context, the Dockerfile and the secrets. engine/build/dockerfile
// plans all steps, and refuses what the engine lacks. engine/build takes each step from the cache or
// writes its layer: COPY and ADD directly (engine/build/layer), RUN in a container (run.go). The image store
// (engine/imagestore) keeps each step as an unlisted image, and agent/worker/imagecopy copies the result to other
// nodes.
//
// Engine connects several parts, and each part holds only the others that it uses. Requests run concurrently. The
// table's lock guards the state of all containers; execs, volumes, events and images each have their own. Where locks
// nest, the order is volumes, table, images.
//
// Start with routes.go, which has all routes, and follow a container through these parts:
//
//	containerTable  finds and stores the records of containers (table.go)
//	creator         docker create and its defaults (create.go)
//	lifecycle       start, stop, kill, pause and restart policies (lifecycle.go)
//	runtimes        which runtime runs a container (runtime.go), and why a machine allows none (check.go)
//	launcher        starts the shim (launch.go) with an OCI configuration (spec.go). native.go, gvisor.go and plain.go
//	                add what the kernel, gVisor, and gVisor without namespaces need
//
// After an update of gVisor, run the tests of engine/gvisor/sentry and engine/gvisor/locks, which reach its unexported
// fields and functions. Compare its commands boot and run with their forms without namespaces (plain.go in
// engine/gvisor and its sentry), and its list of helper programs with gvisor.Install.
package engine
