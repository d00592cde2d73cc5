// Package layer keeps the context of a build, and writes the layers of COPY and ADD with the files, owners, modes and
// times that BuildKit gives them.
//
// Nothing is unpacked. A context, an archive and an image are each a tree in memory, in which symbolic links are
// followed as in a container: none leads out of it, and no name reaches the disk. The contents of a context are in one
// temporary file without a name, so a crash leaves nothing. COPY merges trees into that of the image, and writes what
// has changed, sorted by name: the same input gives the same bytes.
//
// Where it differs from BuildKit: an unknown name in --chown is an error, not root. Directories on the way to the
// destination keep their time, and new ones get that of the source, not the clock's.
//
// A Context may be read concurrently after Ignore. Nothing here has a goroutine.
//
// Start with file.go, which has the trees, and copy.go.
package layer
