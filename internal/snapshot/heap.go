package snapshot

import (
	"os"
	"runtime/debug"
	"sync"
)

// ordinaryHeap is about what a node has on its heap without indexes.
const ordinaryHeap = 32 << 20

// indexed is the size of all indexes of the process.
var indexed struct {
	sync.Mutex
	bytes int64
}

// countIndex notes that the indexes have grown or shrunk. By default the collector allows as much garbage as there is
// live memory, so an index would cost twice its size. It has no pointers and makes no work for the collector, so this
// keeps the garbage at what it would be without it. GOGC takes precedence.
func countIndex(delta int64) {
	indexed.Lock()
	defer indexed.Unlock()
	before := gcPercent(indexed.bytes)
	indexed.bytes += delta
	if now := gcPercent(indexed.bytes); now != before && os.Getenv("GOGC") == "" {
		debug.SetGCPercent(now)
	}
}

// gcPercent changes in steps of 8 MiB, so small volumes have no effect.
func gcPercent(indexBytes int64) int {
	return int(max(20, 100*ordinaryHeap/(ordinaryHeap+indexBytes&^(8<<20-1))))
}
