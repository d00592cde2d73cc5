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
//	executor.go, events.go, plugins.go      the node
//	controller.go, status.go                a task's container
//	sandbox.go, sandbox_image.go            its sandbox
//	spec.go                                 from Swarm's spec to the engine's
//	etc_files.go, content.go                files that tasks get: names; secrets and configs
//	secret_env.go                           secrets as variables
//	volumes.go, cluster_volumes.go          volumes on this node; those of CSI plugins
//	volume_writers.go                       containers of Compose and Swarm that write to a task's volumes
//	image_fetch.go                          images: pulled, or from other nodes
//	attachment.go, ownnetwork.go            containers of `docker run --network`; tasks in the engine's own networks
//	attachment_join.go                      networks that come and go while such a container, or any other, runs
//	foreign_containers.go                   what other nodes have created in the engine
//	logs.go, stats.go                       output and its default limit; resource usage
package docker
