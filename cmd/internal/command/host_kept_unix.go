//go:build unix

package command

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// controlDir returns a directory for the sockets of kept connections that only this account can enter, or "".
func controlDir() string {
	parent := cmp.Or(os.Getenv("XDG_RUNTIME_DIR"), os.TempDir())
	dir := filepath.Join(parent, fmt.Sprint("meshswarm-ssh-", os.Geteuid()))
	_ = os.Mkdir(dir, 0o700) // it may exist

	info, err := os.Lstat(dir)
	if err != nil || !info.IsDir() || info.Mode().Perm() != 0o700 {
		return ""
	}
	if int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return ""
	}
	return dir
}
