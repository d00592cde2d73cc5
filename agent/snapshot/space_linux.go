package snapshot

import (
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/filesystem"
)

// space returns the bytes that an account can still use on the file system of dir, and its size; zeros if unknown.
func space(dir string) (free, total uint64) {
	var fs unix.Statfs_t
	if filesystem.Stat(dir, &fs) != nil {
		return 0, 0
	}
	return fs.Bavail * uint64(fs.Bsize), fs.Blocks * uint64(fs.Bsize)
}
