package gofer

import (
	"errors"
	"strconv"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/abi/linux"
	"gvisor.dev/gvisor/pkg/lisafs"

	"github.com/meshswarm/meshswarm/engine/owners"
)

const (
	pathFlags = unix.O_PATH | unix.O_NOFOLLOW | unix.O_CLOEXEC
	// nobody owns the files of other accounts, as in a user namespace.
	nobody = 65534
)

type inode struct {
	major, minor uint32
	number       uint64
}

// file is a lisafs.ControlFDImpl.
type file struct {
	lisafs.ControlFD
	mount *mount
	fd    int // O_PATH
	inode inode
	// unrecorded is the owner if the file has no record.
	unrecorded owners.Owner
}

// given is the owner of a link, pipe or socket, which cannot hold a record. It is remembered only while the sentry
// keeps that file, as it does with a bound socket. That matters because servers chmod their sockets, which only the
// owner may do.
type given struct {
	owners.Owner
	to *file
}

// self returns the name of a descriptor in the working directory.
func self(fd int) string { return strconv.Itoa(fd) }

// newFile takes over a descriptor, and closes it after an error. dir is nil for the root of a mount.
func (m *mount) newFile(fd int, dir *file) (*file, lisafs.Statx, error) {
	f := &file{mount: m, fd: fd, unrecorded: m.defaultOwner()}
	st, err := f.statx()
	if err == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK {
		err = unix.EPERM // the sentry has no such type
	}
	f.inode = inode{st.DevMajor, st.DevMinor, st.Ino}
	takesOwnerOfDir := dir != nil && !m.Real && !owners.CanKeep(uint32(st.Mode))
	if err == nil && takesOwnerOfDir {
		if above, err := dir.Stat(); err == nil && above.UID != nobody {
			f.unrecorded = owners.Owner{UID: above.UID, GID: above.GID}
		}
	}
	if err == nil {
		st, err = f.show(st)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, st, err
	}
	return f, st, nil
}

// statx describes the file as the machine has it.
func (f *file) statx() (lisafs.Statx, error) {
	const wanted = unix.STATX_BASIC_STATS | unix.STATX_BTIME
	var s unix.Statx_t
	err := unix.Statx(f.fd, "", unix.AT_EMPTY_PATH, wanted, &s)
	at := func(t unix.StatxTimestamp) lisafs.StatxTimestamp {
		return lisafs.StatxTimestamp{Sec: t.Sec, Nsec: t.Nsec}
	}
	return lisafs.Statx{
		Mask: s.Mask & wanted, Mode: s.Mode, UID: s.Uid, GID: s.Gid, Nlink: s.Nlink,
		Ino: s.Ino, DevMajor: s.Dev_major, DevMinor: s.Dev_minor, RdevMajor: s.Rdev_major, RdevMinor: s.Rdev_minor,
		Size: s.Size, Blocks: s.Blocks, Blksize: s.Blksize,
		Atime: at(s.Atime), Btime: at(s.Btime), Ctime: at(s.Ctime), Mtime: at(s.Mtime),
	}, err
}

// record returns the owner and the mode that tasks see. st is from statx.
func (f *file) record(st lisafs.Statx) (owners.Record, error) {
	m, mode := f.mount, uint32(st.Mode)
	r := owners.Record{Owner: f.unrecorded, Mode: mode & 0o7777}
	switch {
	case m.Real:
		r.Owner = owners.Owner{UID: st.UID, GID: st.GID}
	case st.UID != m.account.UID:
		r.Owner = (owners.Owner{UID: nobody, GID: nobody})
		if st.GID == m.account.GID {
			r.GID = m.GID
		}
	case !owners.CanKeep(mode):
		if g, ok := m.given.Load(f.inode); ok {
			r.Owner = g.(given).Owner
		}
	default:
		if kept, found, err := owners.Read(self(f.fd), mode); found || err != nil {
			return kept, err
		}
	}
	return r, nil
}

// show turns the result of statx into what tasks see.
func (f *file) show(st lisafs.Statx) (lisafs.Statx, error) {
	var r owners.Record
	err := f.permitted(func() (err error) {
		r, err = f.record(st)
		return err
	})
	st.UID, st.GID, st.Mode = r.UID, r.GID, st.Mode&unix.S_IFMT|uint16(r.Mode)
	return st, err
}

// permitted calls do. If that fails with EACCES, it lets the account read and write f and the others, and calls do once
// more.
func (f *file) permitted(do func() error, others ...*file) error {
	m := f.mount
	if err := do(); !errors.Is(err, unix.EACCES) || m.Real {
		return err
	}
	m.changing.Lock()
	defer m.changing.Unlock()
	for _, x := range append(others, f) {
		defer x.unlock()()
	}
	return do()
}

// unlock lets the account read and write the file, whatever its mode is; the caller calls relock afterwards. In a
// read-only mount, it writes no record.
func (f *file) unlock() (relock func()) {
	if f.mount.config.ReadOnly {
		return owners.Unlock(self(f.fd), nil)
	}
	return owners.Unlock(self(f.fd), &f.unrecorded)
}

// find returns a file in the directory. The caller closes it, or hands it to lisafs with attach.
func (f *file) find(name string) (*file, lisafs.Statx, error) {
	var fd int
	err := f.permitted(func() (err error) {
		fd, err = unix.Openat(f.fd, name, pathFlags, 0)
		return err
	})
	if err != nil {
		return nil, lisafs.Statx{}, err
	}
	return f.mount.newFile(fd, f)
}

// attach puts a file of the directory into the tree of lisafs, which closes it.
func (f *file) attach(name string, child *file, st lisafs.Statx) *lisafs.ControlFD {
	var node *lisafs.Node
	f.Node().WithChildrenMu(func() {
		node = f.Node().LookupChildLocked(name)
		if node == nil {
			node = &lisafs.Node{}
			node.InitLocked(name, f.Node())
		} else {
			node.IncRef()
		}
	})
	child.Init(f.Conn(), node, linux.FileMode(st.Mode), child)
	return child.FD()
}

// FD implements lisafs.ControlFDImpl.
func (f *file) FD() *lisafs.ControlFD { return &f.ControlFD }

// Renamed implements lisafs.ControlFDImpl.
func (f *file) Renamed() {}

// Close implements lisafs.ControlFDImpl.
func (f *file) Close() {
	if g, ok := f.mount.given.Load(f.inode); ok && g.(given).to == f {
		f.mount.given.CompareAndDelete(f.inode, g)
	}
	_ = unix.Close(f.fd)
}

// Stat implements lisafs.ControlFDImpl.
func (f *file) Stat() (lisafs.Statx, error) {
	st, err := f.statx()
	if err != nil {
		return st, err
	}
	return f.show(st)
}

// Walk implements lisafs.ControlFDImpl.
func (f *file) Walk(name string) (*lisafs.ControlFD, lisafs.Statx, error) {
	child, st, err := f.find(name)
	if err != nil {
		return nil, st, err
	}
	return f.attach(name, child, st), st, nil
}

// WalkStat implements lisafs.ControlFDImpl.
func (f *file) WalkStat(path lisafs.StringArray, record func(lisafs.Statx)) error {
	if len(path) > 0 && path[0] == "" {
		st, err := f.Stat()
		if err != nil {
			return err
		}
		record(st)
		path = path[1:]
	}
	dir := f
	leave := func() {
		if dir != f {
			dir.Close()
		}
	}
	defer leave()
	for _, name := range path {
		next, st, err := dir.find(name)
		if errors.Is(err, unix.ENOENT) {
			break
		} else if err != nil {
			return err
		}
		leave()
		dir = next
		record(st)
		if st.Mode&unix.S_IFMT != unix.S_IFDIR {
			break
		}
	}
	return nil
}

// StatFS implements lisafs.ControlFDImpl.
func (f *file) StatFS() (lisafs.StatFS, error) {
	var s unix.Statfs_t
	err := unix.Fstatfs(f.fd, &s)
	return lisafs.StatFS{
		Type: uint64(s.Type), BlockSize: s.Bsize, Blocks: s.Blocks, BlocksFree: s.Bfree, BlocksAvailable: s.Bavail,
		Files: s.Files, FilesFree: s.Ffree, NameLength: uint64(s.Namelen),
	}, err
}

// Readlink implements lisafs.ControlFDImpl.
func (f *file) Readlink(buffer func(uint32) []byte) (uint16, error) {
	n, err := unix.Readlinkat(f.fd, "", buffer(unix.PathMax))
	return uint16(max(n, 0)), err
}
