// Package executor runs tasks through the Docker Engine API.
//
// Executor implements worker.Executor. A task has two containers. The sandbox (package netstack/sandbox) owns the
// network namespace and the host name; its image is made of the node's own static binary. The task's container joins
// the sandbox's namespace, and has Docker's own labels (com.docker.swarm.*). The sandbox has only meshswarm.* labels.
// The node writes the task's hosts, hostname and resolv.conf files.
//
// Several nodes may share an engine. Everything has the labels of its swarm and node, and is found by them.
//
// The state of a task is always read from the engine (inspect). One subscription to the engine's events (Run) only
// tells controllers when to look again. When the stream of events ends, all of them look, so a restart of the engine,
// and the end of containers with it, is noticed without polling. While the engine is away, calls return
// worker.ErrTemporary.
//
// How sandboxes are connected is not decided here: Config.Network gets their descriptors.
//
// Podman has the same API. The differences are in podman*.go, and where Engine.Podman is checked.
//
// Only this package runs the containers of tasks. The Executor (executor.go, config.go) connects the parts that all
// tasks share, and passes its calls on to them. Each part owns its state and its lock, and uses only parts before it:
//
//	identity          the labels of this node's containers and volumes
//	engineClient      the engine's version and description, and what it can do
//	containers        finds, starts and removes containers; their output; commands in them
//	eventWatcher      the engine's events, and a regular look in case one was lost
//	imageFetcher      images: pulled, or from other nodes; a pull that fails ends the task
//	contentSource     the data of secrets and configs, which never reach a disk; a project's files from an image
//	secretEnvBinary   the program that sets secrets as environment variables
//	sandboxImage      the image with the node's binary
//	sandboxDirs       the directories that the node shares with sandboxes
//	sandboxNetwork    the node's network, and the devices that were removed from sandboxes
//	helperContainers  containers that work on files for the node
//	directories       directories that were created for bind mounts
//	bindSources       what is at the source of a bind mount
//	deviceReports     which devices tasks can have, and how each engine gets them
//	engineVolumes     volumes by the engine's names, and their sizes
//	volumeVersions    the versions of volumes that start with files: changes, forks and names
//	nodeVolumes       volumes by the swarm's names, for users and for the leader
//	directoryMaker    directories in a project's volumes
//	pathSummaries     what images have at their volumes' paths
//	taskRemover       removes what is left of a task
//	checker           what a dry run asks the node
//
// Each task has a controller for its container, with a taskSandbox and taskVolumes. They get the parts that they use,
// and no part knows them. Start with controller.go, and spec.go, which turns Swarm's spec into the engine's.
//
// A container of `docker run --network` is created so that it joins a sandbox by name. Its start requests a task
// without a service from the leader. That task's attachmentController (attachment.go) keeps only the sandbox, and ends
// with the container. `network connect` gives a running container one more task, whose sandbox joins the container's
// namespace (attachment_join.go). attachment_local.go adds the engine's own networks.
package executor
