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
// Engine connects the parts below, and each part holds only the others that it uses. Requests run concurrently. The
// table's lock guards the state of all containers; execs, volumes, events and images each have their own. Where locks
// nest, the order is volumes, table, images.
//
//	Engine            engine.go; system.go: docker info and df; damaged.go: reports of damaged records
//	HTTP              routes.go: all routes, and the two networks; filters.go, fields.go: what requests may contain
//	containerTable    table.go: finding, storing, waiting; container.go: one container's record and state
//	creator           create.go: docker create and its defaults; mounts.go: volumes, bind mounts and tmpfs
//	lifecycle         lifecycle.go: start, stop, kill, pause, restart policies; remove.go; health.go: health checks
//	launcher          launch.go: starting the shim; spec.go: the OCI configuration; etc_files.go: hosts, resolv.conf
//	                  init_files.go: /.dockerenv and /etc/mtab
//	                  native.go, gvisor.go, plain.go: what the kernel, gVisor, and gVisor without namespaces add
//	                  users.go; guess.go: who owns the files with a single user; range.go: with a range of IDs
//	                  devices.go: devices by path and through CDI
//	                  limits.go: limits, and the memory guard; control groups are in engine/cgroup
//	runtimes          runtime.go: which one runs a container; check.go: why a machine allows none
//	                  format.go: whether its files belong to a range of user IDs
//	execs             exec.go: docker exec
//	console           attach.go: docker attach and run; logs.go: docker logs, with engine/shimlog
//	inspector         list.go: docker inspect and ps; stats.go: docker stats and top
//	containerFiles    copy.go: docker cp and export; changes.go: docker diff; mounted.go: secrets and configs
//	volumes           volumes.go; volume_records.go: storing and recovering them
//	imageStore        rootfs.go: an image's files for containers; images.go, import.go: the routes of images
//	registrySettings  registries.go: pull, push, login, mirrors and the proxy
//	eventLog          events.go: docker events
//	runner            run.go: RUN in builds; run_mounts.go, run_caches.go: its mounts; builds.go: the routes of builds
//
// After an update of gVisor, run the tests of engine/gvisor/sentry and engine/gvisor/locks, which reach
// its unexported tables through go:linkname. The first does so because gVisor's Go module lacks the compiled seccomp
// filters of its releases, so the engine compiles them once for each build.
package engine
