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
// Start with capture.go, which has the passes and the budget of the pause. paths.go puts paths of the machine in the
// place of volumes, and archive.go serves `volume export` and `volume import`.
package disk
