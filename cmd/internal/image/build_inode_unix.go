//go:build unix

package image

import (
	"io/fs"
	"syscall"
)

// sharedInode returns the device and the inode of a regular file with several names.
func sharedInode(info fs.FileInfo) (id [2]uint64, shared bool) {
	s, ok := info.Sys().(*syscall.Stat_t)
	if !ok || !info.Mode().IsRegular() {
		return id, false
	}
	return [2]uint64{uint64(s.Dev), s.Ino}, s.Nlink > 1
}
