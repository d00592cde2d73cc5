// Package copier is the process that reads and writes the files of volumes for a node.
//
// A node cannot open those files itself: they belong to the engine, or to users of a user namespace. So this binary
// runs in a container of its own as "meshswarm copier", as the root of that container, and sees owners as tasks do. It
// connects to a socket of the node, takes one Request at a time with the descriptors that it needs, and ends when the
// connection does. It has no network. On a machine without namespaces it is an ordinary process of the node's account.
//
// A scan compares the volumes with a base, which describes what the receiver has, and writes the changes and the next
// base. A file is read unless its signature (inode, size, times) proves that it has not changed; DESIGN.md of the
// package above says when that is so.
//
//	copier.go   the process and its messages
//	scan.go     a pass over the volumes; base.go: the file that it compares with
//	meter.go    how long a pass would take while the writers are paused
//	pages.go    the changed pages of a block, for moves
//	postgres.go finding PostgreSQL's data directories, and reading their WAL
//	apply.go    writing passes into new volumes
//	machine.go  reading and measuring paths of the machine; stage.go: restoring them
//	xattr.go    extended attributes, and the one that keeps what a node cannot represent (package owners)
//	rights.go   what the process may do with files
package copier
