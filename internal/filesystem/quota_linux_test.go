package filesystem

import (
	"testing"

	"golang.org/x/sys/unix"
)

// scripts/vm/nfs.sh has a real quota.
func TestQuotaLimits(t *testing.T) {
	type room struct{ blocks, free, inodes, freeInodes uint64 }
	whole := room{1000, 500, 100, 50}
	for name, c := range map[string]struct {
		quota quota
		want  room
	}{
		"none":                 {quota{usedBytes: 4096, usedInodes: 1}, whole},
		"a hard limit":         {quota{hardBlocks: 400, usedBytes: 40960}, room{100, 90, 100, 50}},
		"a lower soft limit":   {quota{hardBlocks: 400, softBlocks: 200}, room{50, 50, 100, 50}},
		"above the soft limit": {quota{softBlocks: 200, usedBytes: 1 << 20}, room{50, 0, 100, 50}},
		"the disk is fuller":   {quota{hardBlocks: 2400, hardInodes: 80}, whole},
		"inodes":               {quota{hardInodes: 20, usedInodes: 15}, room{1000, 500, 20, 5}},
	} {
		s := unix.Statfs_t{Bsize: 4096, Blocks: 1000, Bfree: 550, Bavail: 500, Files: 100, Ffree: 50}
		c.quota.limit(&s)
		if got := (room{s.Blocks, s.Bavail, s.Files, s.Ffree}); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
