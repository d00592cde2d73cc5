// Package engine is a container engine inside this program, for nodes on machines without one.
//
// It serves the part of Docker's Engine API that this program and the docker command use, on a socket in the node's
// data folder. So the rest of the node does not know it: agent/docker runs tasks on it as on any other engine, and what
// is not here answers with a sentence and code 501.
//
// A container is a folder (container.go) and a process beside it (agent/engine/shim), which goes on while the node is
// restarted. An OCI runtime runs the container. Two are part of this program: the native one, in the machine's kernel
// (agent/engine/internal/native), and gVisor (agent/engine/runsc). crun and runc can take the place of the first.
// Images are in agent/engine/images.
//
// No privileges are needed. A container with a network of its own gets a user and a network namespace. Others join them
// through that container's shim: the sandbox of a task (agent/sandbox) is such a container, and runs directly instead
// of in the runtime. An account without a range of user IDs is a single user there, the owner of all files; the other
// users are pretended (agent/engine/internal/supervisor), or in gVisor recorded (agent/engine/internal/gofer).
//
//	engine.go      the engine, its socket and its routes; Docker's own routers parse the requests
//	container.go   what is known of a container, and its state
//	create.go      container create: defaults; mounts.go: what is mounted; format.go: what version 0.2 must still read
//	runtime.go     which runtime runs a container, and why a machine allows none
//	plain.go       the runtimes that need no namespaces
//	lifecycle.go   start, stop, kill, wait; remove.go: docker rm
//	launch.go      the start of a container's shim, in its namespaces
//	limits.go      limits of memory, processors and processes; the guard of the machine's memory
//	cgroup.go      control groups made by systemd
//	spec.go        the OCI runtime's configuration; native.go, gvisor.go: what each kind adds
//	rootfs.go      the files of an image; users.go: users; guess.go: whom files belong to if there is only one
//	range.go       IDs outside of the account's range, and the account's files and groups in bind mounts
//	etc_files.go   /etc/hosts, hostname and resolv.conf
//	exec.go        docker exec; attach.go: docker attach and run; health.go: health checks
//	copy.go        docker cp and export, by the process in agent/engine/archive; changes.go: docker diff
//	builds.go      the routes of builds, which agent/engine/internal/build does
//	run.go         RUN of builds; run_mounts.go: its mounts; run_caches.go: the directories of cache mounts
//	stats.go       docker stats and docker top
//	mounted.go     secrets and configs, which the node hands to a task's sandbox
//	damaged.go     how damaged records are reported; volume_records.go: storing volumes, and recovering them
//	fields.go      the fields of requests that are refused; filters.go: filters and options of routes
//	log_files.go   reading a log from its end, and across rotations
//	logs.go, volumes.go, images.go, import.go, system.go, events.go: what their names say
package engine
