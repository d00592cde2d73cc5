package userns

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// removeName is argv[0] of the process that removes a directory.
const removeName = "meshswarm-remove"

// closeTime is how long a removal waits for processes that are ending to close their files.
const closeTime = 20 * time.Second

// RemoveAll removes a directory with files of containers, even if they belong to other users of the account's range, or
// are in directories without write permission.
func RemoveAll(dir string) error {
	err := whenClosed(os.RemoveAll, dir)
	if !errors.Is(err, fs.ErrPermission) || os.Getuid() == 0 {
		return err
	}
	openDirs(dir)
	if whenClosed(os.RemoveAll, dir) == nil { // that needs no namespace
		return nil
	}
	cmd := exec.Command("/proc/self/exe")
	cmd.Args = []string{removeName, dir}
	var text strings.Builder
	cmd.Stderr = &text
	if err := Available().Start(cmd); err != nil {
		return fmt.Errorf("remove %s: %w", dir, err)
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("remove %s: %s", dir, strings.TrimSpace(text.String()))
	}
	return nil
}

// whenClosed repeats a removal while open files prevent it. NFS does not remove such a file, but renames it to .nfs…
// until it is closed, and a container's shim still has its files open when it reports the exit.
func whenClosed(removeAll func(dir string) error, dir string) error {
	for end := time.Now().Add(closeTime); ; time.Sleep(100 * time.Millisecond) {
		err := removeAll(dir)
		failed, ok := errors.AsType[*fs.PathError](err)
		if !ok || time.Now().After(end) {
			return err
		}
		isRenamed := errors.Is(err, syscall.EBUSY) && strings.HasPrefix(filepath.Base(failed.Path), ".nfs")
		if !isRenamed && !errors.Is(err, syscall.ENOTEMPTY) {
			return err
		}
	}
}

// openDirs gives the account all rights to its own directories below dir. It follows no link out of it.
func openDirs(dir string) {
	root, err := os.OpenRoot(filepath.Dir(dir))
	if err != nil {
		return
	}
	defer root.Close()
	var open func(parent *os.Root, name string)
	open = func(parent *os.Root, name string) {
		if info, err := parent.Lstat(name); err != nil || !info.IsDir() || parent.Chmod(name, 0o700) != nil {
			return
		}
		sub, err := parent.OpenRoot(name)
		if err != nil {
			return
		}
		defer sub.Close()
		entries, _ := fs.ReadDir(sub.FS(), ".")
		for _, e := range entries {
			open(sub, e.Name())
		}
	}
	open(root, filepath.Base(dir))
}

// remove is the helper that RemoveAll starts as root of a user namespace, where it has all rights on the files of the
// mapped users. It does not return.
func remove(dir string) {
	if err := whenClosed(os.RemoveAll, dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}
