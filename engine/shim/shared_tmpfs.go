package shim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/owners"
	"github.com/meshswarm/meshswarm/internal/fdpass"
)

// Without privileges, a tmpfs can only be mounted in a shim's own namespace, where no other shim can reach it by a
// path. But a shim can send a detached copy of its mount to another one. So the first container of a volume mounts the
// tmpfs, and each later one gets it from any that still runs. As in Docker, the files end with the last container.

// SharedTmpfs is a volume whose limits only a tmpfs can enforce.
type SharedTmpfs struct {
	// Dir is the volume's directory. The tmpfs covers it, and begins with its owner and mode.
	Dir string `json:"dir"`
	// Limits are options of the tmpfs, such as "size=3m,nr_inodes=100".
	Limits string `json:"limits"`
	// Users is a directory with a link to the directory of each container that may have the tmpfs.
	Users string `json:"users"`
}

// mountShared mounts a volume's tmpfs: the one that other containers use, or a new one if none runs.
func (s *shim) mountShared(v SharedTmpfs) error {
	if err := os.MkdirAll(v.Users, 0o700); err != nil {
		return err
	}
	lock, err := takeLock(v.Users, startPatience) // or two containers that start together would each mount their own
	if err != nil {
		return err
	}
	defer lock.Close()

	theirs, err := v.borrow(s.dir)
	if err != nil {
		return err
	}
	if theirs == nil {
		err = v.mountNew()
	} else {
		defer theirs.Close()
		err = unix.MoveMount(int(theirs.Fd()), "", unix.AT_FDCWD, v.Dir, unix.MOVE_MOUNT_F_EMPTY_PATH)
	}
	if err != nil {
		return err
	}

	s.mounts = append(s.mounts, v.Dir)
	s.shared.Store(v.Dir, true)
	err = os.Symlink(s.dir, filepath.Join(v.Users, filepath.Base(s.dir)))
	if errors.Is(err, fs.ErrExist) { // from the container's last run
		return nil
	}
	return err
}

// borrow returns a detached mount of the tmpfs from a container other than the one in self; nil if none has it. It
// removes the links to containers that have ended.
func (v SharedTmpfs) borrow(self string) (mount *os.File, _ error) {
	entries, err := os.ReadDir(v.Users)
	if err != nil {
		return nil, err
	}

	for _, e := range entries {
		link := filepath.Join(v.Users, e.Name())
		dir, err := os.Readlink(link)
		if err != nil || dir == self { // the lock is no link
			continue
		}
		if !Alive(dir) {
			_ = os.Remove(link) // otherwise the next start tries again
			continue
		}
		if mount != nil {
			continue
		}

		mount, err = Client{Dir: dir}.tmpfs(v.Dir)
		if err != nil {
			return nil, fmt.Errorf("get it from container %s: %w", e.Name(), err)
		}
	}
	return mount, nil
}

// mountNew mounts an empty tmpfs.
func (v SharedTmpfs) mountNew() error {
	var covered unix.Stat_t
	if err := unix.Stat(v.Dir, &covered); err != nil {
		return err
	}
	record, hasRecord, _ := owners.Read(v.Dir, covered.Mode) // a directory that has been given away has none

	options := fmt.Sprintf("%s,mode=%o,uid=%d,gid=%d", v.Limits, covered.Mode&0o7777, covered.Uid, covered.Gid)
	if err := unix.Mount("tmpfs", v.Dir, "tmpfs", unix.MS_NODEV, options); err != nil {
		return err
	}

	if !hasRecord {
		return nil
	}
	return owners.Write(v.Dir, covered.Mode, record, nil)
}

// tmpfs asks a shim for a detached mount of its shared tmpfs at dir. It returns nil if the shim has none, or has ended.
// A shim that does not answer is an error, because a second tmpfs would split the volume.
func (c Client) tmpfs(dir string) (*os.File, error) {
	ctx, cancel := context.WithTimeout(context.Background(), startPatience/2)
	defer cancel()

	conn, err := c.dial(ctx)
	if err != nil {
		return nil, unlessEnded(err)
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	if err := errors.Join(conn.SetDeadline(deadline), send(conn, request{Do: doTmpfs, Dir: dir})); err != nil {
		return nil, unlessEnded(err)
	}

	first := make([]byte, 1)
	n, fds, err := fdpass.Read(conn, first, 1)
	if err != nil {
		return nil, unlessEnded(err)
	}
	if len(fds) > 0 {
		return fdpass.Files(fds)[0], nil
	}

	var a reply
	if err := json.NewDecoder(io.MultiReader(bytesOf(first[:n]), conn)).Decode(&a); err != nil {
		return nil, unlessEnded(err)
	}
	if a.Error != "" {
		return nil, errors.New(a.Error)
	}
	return nil, nil
}

// unlessEnded returns the error of a connection to a shim, or nil if it only shows that the shim has ended.
func unlessEnded(err error) error {
	for _, ended := range []error{io.EOF, syscall.ENOENT, syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EPIPE} {
		if errors.Is(err, ended) {
			return nil
		}
	}
	return err
}

// lendTmpfs answers doTmpfs with a detached mount. It sends nothing if this shim has not mounted that tmpfs.
func (s *shim) lendTmpfs(c *net.UnixConn, dir string) error {
	if _, mounted := s.shared.Load(dir); !mounted {
		return nil
	}

	fd, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return fmt.Errorf("copy the mount: %w", err)
	}
	mount := os.NewFile(uintptr(fd), dir)
	defer mount.Close()
	return fdpass.Write(c, []byte{'\n'}, mount)
}
