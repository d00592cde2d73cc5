package gofer

import (
	"errors"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/abi/linux"
	"gvisor.dev/gvisor/pkg/lisafs"
)

// creation is a file that the sentry asks for.
type creation struct {
	name string
	kind uint32 // S_IFREG, …
	mode linux.FileMode
	uid  lisafs.UID
	gid  lisafs.GID
}

// firstMode is what the file is made with. It lets the account write the record.
func (c creation) firstMode() uint32 {
	if c.kind == unix.S_IFDIR {
		return uint32(c.mode)&0o1777 | 0o700
	}
	return uint32(c.mode)&0o777 | 0o600
}

// create calls mk to make a file in the directory, and then sets the new file's owner and mode.
func (f *file) create(c creation, mk func() error) (*lisafs.ControlFD, lisafs.Statx, error) {
	if err := f.permitted(mk); err != nil {
		return nil, lisafs.Statx{}, err
	}
	child, st, err := f.find(c.name)
	if err == nil && uint32(st.Mode)&unix.S_IFMT != c.kind { // another task has replaced it already
		child.Close()
		return nil, st, unix.EEXIST
	}
	if err == nil {
		st, err = child.complete(c)
	}
	if err != nil {
		f.undo(c)
		return nil, st, err
	}
	return f.attach(c.name, child, st), st, nil
}

// complete sets the owner and the mode of a new file. It closes the file after an error.
func (f *file) complete(c creation) (st lisafs.Statx, err error) {
	r := lisafs.SetStatReq{Mask: ownerMask | unix.STATX_MODE, UID: c.uid, GID: c.gid, Mode: uint32(c.mode)}
	if c.kind == unix.S_IFLNK {
		r.Mask = ownerMask
	}
	// Some file systems have one owner and one mode for all files.
	if err = f.setOwnerAndMode(r); err == nil || errors.Is(err, unix.EPERM) {
		st, err = f.Stat()
	}
	if err != nil {
		f.Close()
	}
	return st, err
}

// undo removes a file that could not be completed.
func (f *file) undo(c creation) {
	flags := uint32(0)
	if c.kind == unix.S_IFDIR {
		flags = unix.AT_REMOVEDIR
	}
	_ = f.Unlink(c.name, flags) // the caller reports the first error
}

// OpenCreate implements lisafs.ControlFDImpl.
func (f *file) OpenCreate(
	mode linux.FileMode, uid lisafs.UID, gid lisafs.GID, name string, flags uint32,
) (*lisafs.ControlFD, lisafs.Statx, *lisafs.OpenFD, int, error) {
	c := creation{name, unix.S_IFREG, mode, uid, gid}
	var fd int
	err := f.permitted(func() (err error) {
		fd, err = unix.Openat(f.fd, name, int(flags)|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, c.firstMode())
		return err
	})
	if err != nil {
		return nil, lisafs.Statx{}, nil, -1, err
	}
	child, st, donated, err := f.mount.created(c, fd)
	if err != nil {
		_ = unix.Close(fd)
		f.undo(c)
		return nil, st, nil, -1, err
	}
	return f.attach(name, child, st), st, child.opened(fd, flags), donated, nil
}

// created completes a regular file that is open, and returns a descriptor of it for the sentry.
func (m *mount) created(c creation, open int) (f *file, st lisafs.Statx, donated int, err error) {
	fd, err := unix.Open(self(open), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, st, -1, err
	}
	f = &file{mount: m, fd: fd, unrecorded: m.defaultOwner()}
	if st, err = f.complete(c); err != nil {
		return nil, st, -1, err
	}
	f.inode = inode{st.DevMajor, st.DevMinor, st.Ino}
	if donated, err = unix.Dup(open); err != nil {
		f.Close()
	}
	return f, st, donated, err
}

// Mkdir implements lisafs.ControlFDImpl.
func (f *file) Mkdir(
	mode linux.FileMode, uid lisafs.UID, gid lisafs.GID, name string,
) (*lisafs.ControlFD, lisafs.Statx, error) {
	c := creation{name, unix.S_IFDIR, mode, uid, gid}
	return f.create(c, func() error { return unix.Mkdirat(f.fd, name, c.firstMode()) })
}

// Mknod implements lisafs.ControlFDImpl. After EPERM the sentry keeps a pipe or a socket to itself.
func (f *file) Mknod(
	mode linux.FileMode, uid lisafs.UID, gid lisafs.GID, name string, _, _ uint32,
) (*lisafs.ControlFD, lisafs.Statx, error) {
	c := creation{name, uint32(mode.FileType()), mode, uid, gid}
	if c.kind != unix.S_IFREG && c.kind != unix.S_IFIFO {
		return nil, lisafs.Statx{}, unix.EPERM
	}
	return f.create(c, func() error { return unix.Mknodat(f.fd, name, c.kind|c.firstMode(), 0) })
}

// Symlink implements lisafs.ControlFDImpl.
func (f *file) Symlink(name, target string, uid lisafs.UID, gid lisafs.GID) (*lisafs.ControlFD, lisafs.Statx, error) {
	c := creation{name, unix.S_IFLNK, 0o777, uid, gid}
	return f.create(c, func() error { return unix.Symlinkat(target, f.fd, name) })
}

// Link implements lisafs.ControlFDImpl.
func (f *file) Link(in lisafs.ControlFDImpl, name string) (*lisafs.ControlFD, lisafs.Statx, error) {
	dir := in.(*file)
	link := func() error { return unix.Linkat(unix.AT_FDCWD, self(f.fd), dir.fd, name, unix.AT_SYMLINK_FOLLOW) }
	if err := dir.permitted(link); err != nil {
		return nil, lisafs.Statx{}, err
	}
	return dir.Walk(name)
}

// Unlink implements lisafs.ControlFDImpl.
func (f *file) Unlink(name string, flags uint32) error {
	return f.permitted(func() error { return unix.Unlinkat(f.fd, name, int(flags)) })
}

// RenameAt implements lisafs.ControlFDImpl.
func (f *file) RenameAt(name string, to lisafs.ControlFDImpl, newName string) error {
	return f.RenameAt2(name, to, newName, 0)
}

// RenameAt2 implements lisafs.ControlFDImpl.
func (f *file) RenameAt2(name string, to lisafs.ControlFDImpl, newName string, flags uint32) error {
	if flags&^(unix.RENAME_NOREPLACE|unix.RENAME_EXCHANGE) != 0 { // a whiteout is a device
		return unix.EINVAL
	}
	dir := to.(*file)
	rename := func() error { return unix.Renameat2(f.fd, name, dir.fd, newName, uint(flags)) }
	if err := rename(); !errors.Is(err, unix.EACCES) {
		return err
	}
	written := []*file{dir}
	for in, name := range map[*file]string{f: name, dir: newName} { // a directory that moves gets another ".."
		if moved, st, err := in.find(name); err == nil {
			defer moved.Close()
			if f != dir && st.Mode&unix.S_IFMT == unix.S_IFDIR {
				written = append(written, moved)
			}
		}
	}
	return f.permitted(rename, written...)
}
