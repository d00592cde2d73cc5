// Package docker runs tasks through the Docker Engine API.
//
// Executor implements task.Executor. A task has two containers. The sandbox (package agent/sandbox) owns the network
// namespace and the host name; its image is made of the node's own static binary. The task's container joins the
// sandbox's namespace, and has Docker's own labels (com.docker.swarm.*). The sandbox has only meshswarm.* labels. The
// node writes the task's hosts, hostname and resolv.conf files.
//
// Several nodes may share an engine. Everything has the labels of its swarm and node, and is found by them.
//
// The state of a task is always read from the engine (inspect). One subscription to the engine's events (Run) only
// tells controllers when to look again. When the stream of events ends, all of them look, so a restart of the engine,
// and the end of containers with it, is noticed without polling. While the engine is away, calls return
// task.ErrTemporary.
//
// How sandboxes are connected is not decided here: Config.Network gets their descriptors.
//
// Podman has the same API. The differences are in podman.go, and where Engine.Podman is checked.
//
// Only this package runs the containers of tasks. The Executor has what all tasks share:
//
//	executor.go, events.go, plugins.go      the node's description, and the engine's events
//	reconcile.go                            a regular look at all containers, in case an event was lost
//	image_fetch.go                          images: pulled, or from other nodes; a pull that fails ends the task
//	check.go                                what a dry run asks the node
//	logs.go, stats.go, exec.go              output and its default limit; resource usage; commands in a container
//	helper.go, forks.go                     containers that work on volumes for the node; a former holder's data
//	directories.go                          directories that were created for bind mounts
//	foreign_containers.go                   what other nodes have created in the engine
//
// Each task has a controller for its container:
//
//	controller.go, containers.go            create, start, wait and stop; status.go: why the container has ended
//	spec.go, ownnetwork.go                  from Swarm's spec to the engine's; tasks in the engine's own networks
//	hooks.go, unhealthy.go, paused.go       post_start and pre_stop; failed health checks
//	content.go, content_archive.go          secrets and configs, which never reach a disk; directories of a project
//	project_files.go                        reading a project's files, from a secret or an image; the task's user
//	secret_env.go                           secrets as environment variables
//	sandbox.go, sandbox_image.go            taskSandbox; etc_files.go: the hosts and resolv.conf that it writes
//	volumes.go                              taskVolumes, and the node's volumes; cluster_volumes.go: CSI plugins
//	unnamed.go, project_volumes.go          unnamed volumes that a slot keeps; volumes for a project's directories
//	unnamed_adopt.go                        unnamed volumes that tasks of 0.4 have, and would lose
//	seeded.go                               volumes that start with a project's files
//	copies*.go                              the copies of volumes that start with files: changes, forks and names
//	volume_writers.go                       containers of Compose and Swarm that write to a task's volumes
//
// A container of `docker run --network` is created so that it joins a sandbox by name. Its start requests a task
// without a service from the leader. That task's attachmentController (attachment.go) keeps only the sandbox, and ends
// with the container. `network connect` gives a running container one more task, whose sandbox joins the container's
// namespace (attachment_join.go). attachment_local.go adds the engine's own networks.
package docker
