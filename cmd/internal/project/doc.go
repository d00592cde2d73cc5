// Package project adapts a Compose project to the swarm that it is deployed to. A path that its services only read is
// sent to the swarm, and mounted read-only. A path that they can write to becomes a volume, which starts with the
// path's files: its seed. Paths that the nodes have stay bind mounts. The type place stands for one such path, with all
// its mounts.
//
//	nodes.go, local.go             what the swarm has, and what this machine has
//	decide.go                      what x-mount, earlier deploys and the nodes' disks demand for each path
//	recorded.go                    the stack's record of those decisions; the label that tells the backup of them
//	inference.go, contested.go     the earlier decision about a path that has no record
//	rules.go                       what becomes of a path otherwise
//	convert.go, names.go           changing the specs; the names of volumes and secrets
//	abandoned.go                   the volumes with data that a deploy would stop mounting
//	bound_data.go                  the same for bind mounts
//	defaults.go                    what a deploy changes about a path's earlier form
//	send.go, seed.go               the files of read-only paths, and those of volumes
//	tree.go                        reading a path's files
//	keys.go, keys_sent.go          the swarm's own keys among them; those that earlier deploys have sent
//	keys_new.go                    the keys that other commands would put into a deployed bind mount
//	origins.go                     which of them git tracks (git.go) or ignores (gitignore.go)
//	seed_version.go, versions.go   whether a volume needs a new seed; the versions that the swarm has
//	leftovers.go                   the untracked files that a new seed takes over from the one before
//	changes.go                     what a deploy or rollback does to the files, for its plan
//	refusals.go, conflicts.go      the changes that cannot arrive in a volume; ways_out.go has the remedies
//	databases.go                   which databases are sent
//	bound.go, bound_remote.go      edits to paths that stay bind mounts: on the node, and elsewhere
//	upload.go                      packing them, into a secret or an image (package checkout)
//	binds.go                       the nodes to which bind mounts restrict a service
//	obstacles.go, capabilities.go  what no node could start; what a node grants for a bind mount
//	devices.go                     which of its devices a service gets
//	dropped_code.go                stored services that run without the mount of their source code
//
// The node's side is in agent/worker/executor: check.go answers the questions, project_files.go reads the files, and
// project_volumes.go manages the volumes.
package project
