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
	if os.Getenv("TMPDIR") != "" {
		return
	}
	var s unix.Statfs_t
	hasRoom := unix.Statfs(dir, &s) == nil && s.Bavail*uint64(s.Bsize) >= room
	if hasRoom && unix.Access(dir, unix.W_OK) == nil {
		_ = os.Setenv("TMPDIR", dir)
	}
}
