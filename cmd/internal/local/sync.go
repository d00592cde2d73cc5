package local

import (
	"errors"
	"fmt"
	"os"

	"github.com/adrg/xdg"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/durable"
)

// writePublicFile replaces a file that every account may read. A loss of power leaves the old file or the new one.
func writePublicFile(path, text string) error {
	if err := durable.WriteFile(path, []byte(text)); err != nil {
		return err
	}
	return os.Chmod(path, 0o644)
}

// syncBootFiles makes the start at boot survive a loss of power. Other programs have written most of what it depends
// on: the binary, the unit's link, the crontab, the mark for lingering, and root's settings. The account may not open
// all of those files, so their file systems are synced.
func syncBootFiles(program string) error {
	synced := map[uint64]bool{}
	for _, path := range []string{program, xdg.ConfigHome, "/var/spool", "/var/lib", "/etc"} {
		var stat unix.Stat_t
		if unix.Stat(path, &stat) != nil || synced[stat.Dev] {
			continue
		}
		f, err := os.Open(path)
		if err != nil {
			continue // the kernel writes that file system by itself, a little later
		}
		synced[stat.Dev] = true
		if err := errors.Join(unix.Syncfs(int(f.Fd())), f.Close()); err != nil {
			return fmt.Errorf("write the file system of %s to its disk: %w", path, err)
		}
	}
	return nil
}
