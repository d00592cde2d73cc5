// Package engine is a container engine inside this program, for nodes on machines without one.
//
// It serves the part of Docker's Engine API that this program and the docker command use, on a socket in the node's
// data folder. So the rest of the node does not know it: agent/docker runs tasks on it as on any other engine, and what
// is not here answers with a sentence and code 501.
//
// A container is a folder (container.go) and a process beside it (agent/engine/shim), which goes on while the node is
// restarted. An OCI runtime runs the container: gVisor, which is part of this program (agent/engine/runsc), or another
// that the machine has. Images are in agent/engine/images; their root file systems are single EROFS files, which all
// containers of an image share.
//
// No privileges are needed. A container with a network of its own gets a user and a network namespace. Others join them
// through that container's shim: the sandbox of a task (agent/sandbox) is such a container, and runs directly instead
// of in the runtime.
//
//	engine.go      the engine, its socket and its routes; Docker's own routers parse the requests
//	container.go   what is known of a container, and its state
//	create.go      container create: defaults, mounts
//	lifecycle.go   start, stop, kill, wait; remove.go: docker rm
//	launch.go      the start of a container's shim, in its namespaces; why a machine allows none
//	limits.go      limits of memory, processors and processes; the guard of the machine's memory
//	cgroup.go      control groups made by systemd
//	spec.go        the OCI runtime's configuration; rootfs.go: users, links and volumes' first files from the image
//	etc_files.go   /etc/hosts, hostname and resolv.conf
//	exec.go        docker exec; attach.go: docker attach and run; health.go: health checks
//	copy.go        docker cp and export, by the process in agent/engine/archive; changes.go: docker diff
//	native.go      containers of crun and runc, in the machine's kernel; processes.go: docker top and stats for them
//	mounted.go     secrets and configs, which the node hands to a task's sandbox
//	logs.go, stats.go, volumes.go, images.go, import.go, system.go, events.go: what their names say
package engine
