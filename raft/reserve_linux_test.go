package raft

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// The reserve follows the file as it grows, and does not change its size.
func TestReserve(t *testing.T) {
	log := &reservingLog{LogStore: hraft.NewInmemStore(), path: filepath.Join(t.TempDir(), "log")}
	if err := errors.Join(os.WriteFile(log.path, nil, 0o600), allocate(log.path, 1)); err != nil {
		skiptest.Lacks(t, "this file system sets no space aside: %v", err)
	}
	for _, size := range []int64{1 << 10, 4 << 20} {
		var st syscall.Stat_t
		err := errors.Join(os.Truncate(log.path, size), log.StoreLog(&hraft.Log{Index: 1}), syscall.Stat(log.path, &st))
		if err != nil || st.Size != size || st.Blocks*512 < size+reserveSize {
			t.Errorf("a file of %d bytes has %d, in %d blocks: %v", size, st.Size, st.Blocks, err)
		}
	}
}
