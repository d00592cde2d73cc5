package filesystem

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Identity returns a text that tells a file from another that has taken its path, and that outlasts reboots: its inode
// and, because inodes are used again, its birth time. It follows links. Nodes store the text, and hashes of it.
func Identity(path string) (string, error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_INO|unix.STATX_BTIME, &st); err != nil {
		return "", err
	}
	return fmt.Sprint(st.Ino, st.Btime.Sec, st.Btime.Nsec), nil
}

// InMemory reports whether a path is on a file system that every boot empties.
func InMemory(path string) bool {
	kind := typeOf(path)
	return kind == unix.TMPFS_MAGIC || kind == unix.RAMFS_MAGIC
}
