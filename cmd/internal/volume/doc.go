// Package volume has the commands for the volumes of all nodes, and for cluster volumes.
//
// Most files are named after their command. move.go also has failovers, transfer.go has export and import, and
// snapshots.go chooses the snapshot that a command reads.
package volume
