// Package disk reads and writes the volumes of a node: it captures them at one instant, fills new ones, and carries
// them to another node. It uses the streams of agent/snapshot, and decides nothing: which volumes go where and when
// is up to its callers. DESIGN.md says why a capture can be trusted.
//
// A copier (package copier) touches the files, in a container of its own. A guard (package pause) pauses the writers.
// A base is the copier's list of what a receiver has. A volume is incomplete from before it is created until it is
// committed: no task gets it, and the node does not report it.
//
// The methods of Disk may be called concurrently. Run removes what a crash has left.
//
//	disk.go       the type, its directory, the clean-up
//	process.go    a copier's container, and requests to it
//	capture.go    passes, and the budget of the pause
//	spool.go      the passes that wait until the pause is over; replaced.go: their blocks that need not be stored
//	writers.go    the containers that write to volumes, and their pauses
//	wal.go        a copier that keeps running, for PostgreSQL's WAL
//	incoming.go   incomplete volumes
//	paths.go      paths of the machine in the place of volumes; path_owners.go: who owns their files;
//	              path_sizes.go: whether they fit; path_restore.go: restoring them
//	move.go       both ends of a move
//	archive.go    the routes of `volume export` and `volume import`
package disk
