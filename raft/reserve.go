package raft

import (
	"os"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"
)

// reserveSize is how much disk space the log keeps beyond its end: enough for thousands of usual entries.
const reserveSize = 16 << 20

// reservingLog preallocates disk space beyond the end of the log's file, so that a manager whose disk fills up keeps
// working, and can report the problem. A separate reserve file would not do: other programs would take its space as
// soon as it is freed.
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
