package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Bind mounts a path of the container on another one.
type Bind struct {
	From     string `json:"from"`
	To       string `json:"to"`
	ReadOnly bool   `json:"read_only,omitempty"`
}

// mountAll removes empty directories, and makes the binds in their order. Nothing of the image runs meanwhile.
func mountAll(remove []string, binds []Bind) error {
	for _, dir := range remove {
		_ = unix.Rmdir(dir) // one stays if the runtime has a mount in it
	}
	for _, b := range binds {
		if err := b.mount(); err != nil {
			return fmt.Errorf("mount %s: %w", b.To, err)
		}
	}
	for _, b := range binds { // last, because others may need mount points in them
		if !b.ReadOnly {
			continue
		}
		var st unix.Statfs_t
		err := unix.Statfs(b.To, &st)
		locked := uintptr(st.Flags) & (unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
		if err == nil {
			err = unix.Mount("", b.To, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|locked, "")
		}
		if err != nil {
			return fmt.Errorf("make %s read-only: %w", b.To, err)
		}
	}
	return nil
}

func (b Bind) mount() error {
	from, err := os.Stat(b.From)
	if err != nil {
		return err
	}
	_, err = os.Stat(b.To)
	switch {
	case !errors.Is(err, fs.ErrNotExist):
	case from.IsDir():
		err = os.MkdirAll(b.To, 0o755)
	default:
		err = errors.Join(os.MkdirAll(filepath.Dir(b.To), 0o755), os.WriteFile(b.To, nil, 0o644))
	}
	if err != nil {
		return err
	}
	var place unix.Statfs_t
	to, err := os.Stat(b.To)
	root, _ := os.Stat("/")
	err = errors.Join(err, unix.Statfs(b.To, &place))
	switch {
	case err != nil:
		return err
	case place.Type == unix.PROC_SUPER_MAGIC || os.SameFile(to, root): // the shim finds its launchers through /proc
		return errors.New("it is the root directory, or inside /proc")
	case from.IsDir() != to.IsDir():
		return errors.New("only one of it and the source is a directory")
	}
	return unix.Mount(b.From, b.To, "", unix.MS_BIND, "")
}

// sweep kills all processes of a container in gVisor but its first one.
func sweep() error {
	if os.Getppid() != 0 { // only a process that a runtime has put into a container has no parent
		return errors.New("this is not a container")
	}
	if err := unix.Kill(-1, unix.SIGKILL); !errors.Is(err, unix.ESRCH) {
		return err
	}
	return nil
}
