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
// tasks share, and passes its calls on to them. Each part owns its state and its lock, and uses only parts above it:
//
//	identity          identity.go            the labels of this node's containers and volumes
//	engineClient      engine_client.go       the engine's version and description; engine_plugins.go: what it can do
//	containers        containers*.go         finds, starts and removes containers; their output; commands in them
//	eventWatcher      event_watcher.go       the engine's events, and a regular look in case one was lost
//	imageFetcher      image_fetch.go         images: pulled, or from other nodes; a pull that fails ends the task
//	contentSource     content_source.go      the data of secrets and configs, and a project's files from an image
//	secretEnvBinary   secret_env.go          the program that sets secrets as environment variables
//	sandboxImage      sandbox_image.go       the image with the node's binary
//	sandboxDirs       sandbox_dirs.go        the directories that the node shares with sandboxes
//	sandboxNetwork    sandbox_network.go     the node's network, and the devices that were removed from sandboxes
//	helperContainers  helper_containers.go   containers that work on files for the node; helpers.go exports them
//	directories       directories.go         directories that were created for bind mounts
//	bindSources       bind_sources.go        what is at the source of a bind mount
//	deviceReports     devices.go             which devices tasks can have, and how each engine gets them
//	engineVolumes     engine_volumes.go      volumes by the engine's names, and their sizes
//	volumeVersions    versions*.go           the versions of volumes that start with files: changes, forks and names;
//	                                         version_guard.go has their locks, and inventory.go one look at them
//	nodeVolumes       node_volumes.go        volumes by the swarm's names, for users and for the leader
//	directoryMaker    directory_maker.go     directories in a project's volumes
//	pathSummaries     unnamed.go             what images have at their volumes' paths
//	taskRemover       task_remover.go        removes what is left of a task
//	checker           check.go               what a dry run asks the node
//
// Each task has a controller for its container, with a taskSandbox and taskVolumes. They get the parts that they use,
// and no part knows them:
//
//	controller.go, status.go                create, start, wait and stop; why the container has ended
//	spec.go, ownnetwork.go, log_limit.go    from Swarm's spec to the engine's; the engine's own networks; log rotation
//	files_task.go                           the container that `meshswarm cp` uses while no task runs
//	hooks.go, unhealthy.go, paused.go       post_start and pre_stop; failed health checks
//	reprieve.go                             checks that fail because the node is short of processor time
//	content.go, content_archive.go          secrets and configs, which never reach a disk; directories of a project
//	project_files.go                        a project's files as an archive; the task's user
//	sandbox.go, etc_files.go                taskSandbox, and the hosts and resolv.conf that it writes
//	task_volumes.go, cluster_volumes.go     taskVolumes; volumes of CSI plugins
//	unnamed.go, project_volumes.go          unnamed volumes that a slot keeps; volumes for a project's directories
//	unnamed_adopt.go                        anonymous volumes of tasks that started before their slot kept them
//	seeded.go, task_versions.go             volumes that start with a project's files; versions at a start and a stop
//	volume_writers.go                       containers of Compose and Swarm that write to a task's volumes
//
// A container of `docker run --network` is created so that it joins a sandbox by name. Its start requests a task
// without a service from the leader. That task's attachmentController (attachment.go) keeps only the sandbox, and ends
// with the container. `network connect` gives a running container one more task, whose sandbox joins the container's
// namespace (attachment_join.go). attachment_local.go adds the engine's own networks.
package executor
