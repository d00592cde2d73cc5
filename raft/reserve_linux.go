package raft

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// allocate gives a file blocks for a size, without changing its size or content.
func allocate(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size), f.Close())
}
