package snapshot

import "syscall"

// space returns the bytes that an account can still use on the file system of dir, and its size; zeros if unknown.
func space(dir string) (free, total uint64) {
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) != nil {
		return 0, 0
	}
	return fs.Bavail * uint64(fs.Bsize), fs.Blocks * uint64(fs.Bsize)
}
