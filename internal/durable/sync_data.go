package durable

import "os"

// SyncData is like f.Sync, but leaves out the modification time. If the file has neither grown nor got new blocks, the
// file system then writes nothing to its journal.
func SyncData(f *os.File) error { return syncData(f) }
