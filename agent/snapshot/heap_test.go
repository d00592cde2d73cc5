package snapshot

import (
	"crypto/sha256"
	"encoding/binary"
	"runtime"
	"runtime/metrics"
	"testing"
	"time"
)

// TestLargeIndexLowersGarbage: the collector's percentage falls with a large index, and comes back when that is gone.
func TestLargeIndexLowersGarbage(t *testing.T) {
	t.Setenv("GOGC", "")
	percent := func() uint64 {
		sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	table := make([]row, 8<<20/slotSize+1)
	for i := range table {
		table[i].hash = sha256.Sum256(binary.AppendUvarint(nil, uint64(i)))
	}
	s := &blockStore{}
	s.index.add(pack{name: "large"}, table)
	if got := percent(); got > 80 {
		t.Errorf("with 8 MiB of index the percentage is %d", got)
	}
	runtime.KeepAlive(s)
	for deadline := time.Now().Add(time.Minute); percent() != 100; runtime.GC() {
		if time.Now().After(deadline) {
			t.Fatalf("without the index the percentage is %d", percent())
		}
	}
}
