package native

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// maxLinks bounds the symbolic links that lead to a mount point which does not exist yet.
const maxLinks = 40

// Root is a descriptor of a container's root directory.
type Root int

// Open opens a path as the container would find it, without following the links of /proc to open files.
func (r Root) Open(name string, flags int) (fd int, err error) {
	how := unix.OpenHow{
		Flags: uint64(flags | unix.O_CLOEXEC), Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS,
	}
	for range 1000 { // anything that is renamed or mounted on the machine meanwhile makes the kernel give up
		if fd, err = unix.Openat2(int(r), name, &how); !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR) {
			break
		}
	}
	return fd, err
}

// asDir lets make and mountPoint make a directory instead of an empty file.
const asDir = true

// make opens a path, and first makes it as a directory or an empty file if there is nothing.
func (r Root) make(name string, isDir bool, links int) (int, error) {
	fd, err := r.Open(name, unix.O_PATH)
	if !errors.Is(err, unix.ENOENT) {
		return fd, err
	}
	dir, base := path.Split(strings.TrimRight(name, "/"))
	parent, err := r.make(dir, asDir, links)
	if err != nil {
		return -1, err
	}
	defer unix.Close(parent)
	target := make([]byte, unix.PathMax)
	if n, err := unix.Readlinkat(parent, base, target); err == nil {
		if target[0] == '/' {
			dir = ""
		}
		if links == maxLinks {
			return -1, unix.ELOOP
		}
		return r.make(dir+string(target[:n]), isDir, links+1)
	}
	if isDir {
		err = unix.Mkdirat(parent, base, 0o755)
	} else {
		err = unix.Mknodat(parent, base, unix.S_IFREG|0o644, 0)
	}
	if err != nil && !errors.Is(err, unix.EEXIST) {
		return -1, err
	}
	return r.Open(name, unix.O_PATH)
}

// mountPoint opens the place of a mount. Links must not lead it onto /proc or the root: the shim finds the launchers of
// `docker exec` there, and would run the container's own program with all capabilities.
func (r Root) mountPoint(name string, isDir bool) (int, error) {
	fd, err := r.make(name, isDir, 0)
	if err != nil {
		return -1, err
	}
	var fs unix.Statfs_t
	var place, root unix.Stat_t
	err = errors.Join(unix.Fstatfs(fd, &fs), unix.Fstat(fd, &place), unix.Fstat(int(r), &root))
	switch {
	case err != nil:
	case fs.Type == unix.PROC_SUPER_MAGIC && name != "/proc/meminfo":
		err = errors.New("it is inside /proc")
	case place.Dev == root.Dev && place.Ino == root.Ino:
		err = errors.New("it is the root directory")
	default:
		return fd, nil
	}
	return -1, errors.Join(err, unix.Close(fd))
}

// flags are the options of mounts that are not the file system's own. The first four have the same values in
// mount_setattr.
var flags = map[string]uintptr{
	"ro": unix.MS_RDONLY, "nosuid": unix.MS_NOSUID, "nodev": unix.MS_NODEV, "noexec": unix.MS_NOEXEC,
	"noatime": unix.MS_NOATIME, "nodiratime": unix.MS_NODIRATIME, "relatime": unix.MS_RELATIME,
	"strictatime": unix.MS_STRICTATIME, "sync": unix.MS_SYNCHRONOUS, "dirsync": unix.MS_DIRSYNC,
	"rw": 0, "suid": 0, "dev": 0, "exec": 0, "atime": 0, "diratime": 0, "norelatime": 0, "nostrictatime": 0, "async": 0,
	"defaults": 0, "private": 0, "rprivate": 0,
}

func (r Root) mount(m specs.Mount) error {
	if m.Type == "bind" {
		return r.bind(m)
	}
	var set uintptr
	var data []string
	for _, o := range m.Options {
		if flag, ok := flags[o]; ok {
			set |= flag
		} else {
			data = append(data, o)
		}
	}
	// As with runc, a tmpfs has the mode of the directory that it covers.
	if fd, err := r.Open(m.Destination, unix.O_PATH); err == nil {
		var st unix.Stat_t
		if m.Type == "tmpfs" && unix.Fstat(fd, &st) == nil {
			data = slices.Insert(data, 0, fmt.Sprintf("mode=%o", st.Mode&0o7777))
		}
		_ = unix.Close(fd)
	}
	to, err := r.mountPoint(m.Destination, asDir)
	if err != nil {
		return err
	}
	defer unix.Close(to)
	return unix.Mount(m.Source, fmt.Sprintf("/proc/self/fd/%d", to), m.Type, set, strings.Join(data, ","))
}

// bind mounts a file or directory of the machine. "rro" makes all mounts in it read-only, "ro" only its own.
func (r Root) bind(m specs.Mount) error {
	has := func(option string) bool { return slices.Contains(m.Options, option) }
	all, recursive := unix.MountAttr{Propagation: unix.MS_PRIVATE}, uint(0)
	if has("rbind") {
		recursive = unix.AT_RECURSIVE
	}
	if has("slave") || has("rslave") {
		all.Propagation = unix.MS_SLAVE
	}
	for _, o := range m.Options {
		all.Attr_set |= uint64(flags[o]) & (unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV | unix.MOUNT_ATTR_NOEXEC)
	}
	if has("rro") {
		all.Attr_set |= unix.MOUNT_ATTR_RDONLY
	}
	from, err := cloneMount(m.Source, recursive, all)
	if err != nil {
		return err
	}
	defer unix.Close(from)
	var st unix.Stat_t
	if err := unix.Fstat(from, &st); err != nil {
		return err
	}
	if has("ro") {
		if err := readOnly(from); err != nil {
			return err
		}
	}
	isDir := st.Mode&unix.S_IFMT == unix.S_IFDIR
	to, err := r.mountPoint(m.Destination, isDir)
	if err != nil {
		return err
	}
	defer unix.Close(to)
	if unix.Fstat(to, &st) == nil && isDir != (st.Mode&unix.S_IFMT == unix.S_IFDIR) {
		return fmt.Errorf("only one of it and %s is a directory: %w", m.Source, unix.ENOTDIR)
	}
	return attach(from, to)
}

// attach puts a mount of cloneMount on an open file or directory.
func attach(from, to int) error {
	return unix.MoveMount(from, "", to, "", unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
}

// cloneMount returns a bind mount of a path that is not attached anywhere yet.
func cloneMount(path string, recursive uint, attr unix.MountAttr) (int, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|recursive)
	if err != nil {
		return -1, err
	}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH|recursive, &attr); err != nil {
		return -1, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}

// readOnly makes one mount read-only. Unlike a remount, it keeps the flags that a user namespace may not clear.
func readOnly(mount int) error {
	return unix.MountSetattr(mount, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
}
