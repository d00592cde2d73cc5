// Package copier is the process that reads and writes the files of volumes for a node.
//
// A node cannot open those files itself: they belong to the engine, or to users of a user namespace. So this binary
// runs in a container of its own as "meshswarm copier", as the root of that container, and sees owners as tasks do. It
// connects to a socket of the node, takes one Request at a time with the descriptors that it needs, and ends when the
// connection does. It has no network. On a machine without namespaces it is an ordinary process of the node's account.
//
// A scan compares the volumes with a base, which describes what the receiver has, and writes the changes and the next
// base. A file is read unless its signature (inode, size, times) proves that it has not changed;
// agent/volume/disk/DESIGN.md says when that is so.
//
// Start with copier.go, then read scan.go, and apply.go, which writes passes into new volumes.
package copier
