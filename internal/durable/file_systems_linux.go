package durable

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// SyncFileSystems writes the file systems of paths to their disks, for files that another process has written there.
// The account need not have access to the paths: if it cannot open any directory of one of those file systems, all file
// systems are synced.
func SyncFileSystems(paths ...string) error {
	synced := map[uint64]bool{}
	for _, path := range paths {
		dir, device := openFileSystem(path)
		if dir == nil {
			unix.Sync()
			return nil
		}
		var err error
		if !synced[device] {
			err = unix.Syncfs(int(dir.Fd()))
		}
		synced[device] = true
		if err := errors.Join(err, dir.Close()); err != nil {
			return fmt.Errorf("write the file system of %s to its disk: %w", path, err)
		}
	}
	return nil
}

// openFileSystem opens the nearest directory at or above path that is on its file system; nil if there is none.
func openFileSystem(path string) (_ *os.File, device uint64) {
	var want, have unix.Stat_t
	if unix.Stat(path, &want) != nil {
		return nil, 0
	}
	for unix.Stat(path, &have) == nil && have.Dev == want.Dev {
		if dir, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY, 0); err == nil {
			return dir, uint64(want.Dev)
		}
		parent := filepath.Dir(path)
		if parent == path {
			break
		}
		path = parent
	}
	return nil, 0
}
