// Package datasync syncs a file's content without its modification time. If the file has neither grown nor got new
// blocks, the file system then writes nothing to its journal.
package datasync

import "os"

// File is like f.Sync, and returns the same kind of error.
func File(f *os.File) error { return file(f) }
