package raft

import (
	"os"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"
)

// reserveSize is how much disk space the log keeps beyond its end: enough for thousands of usual entries.
const reserveSize = 16 << 20

// reservingLog keeps disk space for a log's file, so that a manager whose disk fills up goes on, and can report that.
// Space that was set aside in another file would be taken by others as soon as it is freed.
type reservingLog struct {
	hraft.LogStore
	path string
	size atomic.Int64 // of the file, when its reserve was made
}

func (l *reservingLog) StoreLog(e *hraft.Log) error { return l.StoreLogs([]*hraft.Log{e}) }

func (l *reservingLog) StoreLogs(entries []*hraft.Log) error {
	// Without a reserve the log works as well, until the disk is full.
	if info, err := os.Stat(l.path); err == nil && l.size.Swap(info.Size()) != info.Size() {
		_ = allocate(l.path, info.Size()+reserveSize)
	}
	return l.LogStore.StoreLogs(entries)
}
