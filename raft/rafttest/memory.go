package rafttest

import (
	"os"

	"golang.org/x/sys/unix"
)

// InMemory keeps the temporary directories of this process's tests in memory, if the machine has a GiB for them: raft
// waits for the disk with each write, and a shared disk may take seconds, during which leaders change. Call it in
// TestMain.
func InMemory() {
	const dir, room = "/dev/shm", 1 << 30
	var s unix.Statfs_t
	if os.Getenv("TMPDIR") == "" && unix.Statfs(dir, &s) == nil && s.Bavail*uint64(s.Bsize) >= room &&
		unix.Access(dir, unix.W_OK) == nil {
		_ = os.Setenv("TMPDIR", dir)
	}
}
