package gofer

import (
	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/fsutil"
	"gvisor.dev/gvisor/pkg/lisafs"
	"gvisor.dev/gvisor/pkg/marshal/primitive"
)

// maxListing bounds the bytes of directory entries in one answer.
const maxListing = 32 << 10

// openFile is a lisafs.OpenFDImpl.
type openFile struct {
	lisafs.OpenFD
	file *file
	fd   int
}

// reopen returns a descriptor that can be read or written.
func (f *file) reopen(flags int) (fd int, err error) {
	err = f.permitted(func() (err error) {
		fd, err = unix.Open(self(f.fd), flags|unix.O_CLOEXEC, 0)
		return err
	})
	return fd, err
}

// Open implements lisafs.ControlFDImpl. The sentry gets a descriptor, and reads, writes, maps, syncs and locks the file
// by itself. It cannot open ".." from a directory's descriptor, because its seccomp filter allows no openat.
func (f *file) Open(flags uint32) (*lisafs.OpenFD, int, error) {
	switch f.FileType() {
	case unix.S_IFREG, unix.S_IFDIR:
	case unix.S_IFIFO:
		flags |= unix.O_NONBLOCK // the sentry waits for the other end
	default:
		return nil, -1, unix.EPERM
	}
	fd, err := f.reopen(int(flags))
	if err != nil {
		return nil, -1, err
	}
	donated, err := unix.Dup(fd)
	if err != nil {
		_ = unix.Close(fd)
		return nil, -1, err
	}
	return f.opened(fd, flags), donated, nil
}

// opened hands a descriptor of the file to lisafs, which closes it.
func (f *file) opened(fd int, flags uint32) *lisafs.OpenFD {
	o := &openFile{file: f, fd: fd}
	o.Init(f.FD(), flags, o)
	return o.FD()
}

// FD implements lisafs.OpenFDImpl.
func (o *openFile) FD() *lisafs.OpenFD { return &o.OpenFD }

// Close implements lisafs.OpenFDImpl.
func (o *openFile) Close() { _ = unix.Close(o.fd) }

// Renamed implements lisafs.OpenFDImpl.
func (o *openFile) Renamed() {}

// Flush implements lisafs.OpenFDImpl.
func (o *openFile) Flush() error { return nil }

// Sync implements lisafs.OpenFDImpl.
func (o *openFile) Sync() error { return unix.Fsync(o.fd) }

// Stat implements lisafs.OpenFDImpl.
func (o *openFile) Stat() (lisafs.Statx, error) { return o.file.Stat() }

// Read implements lisafs.OpenFDImpl.
func (o *openFile) Read(data []byte, offset uint64) (uint64, error) {
	n, err := unix.Pread(o.fd, data, int64(offset))
	return uint64(max(n, 0)), err
}

// Write implements lisafs.OpenFDImpl.
func (o *openFile) Write(data []byte, offset uint64) (uint64, error) {
	n, err := unix.Pwrite(o.fd, data, int64(offset))
	return uint64(max(n, 0)), err
}

// Allocate implements lisafs.OpenFDImpl.
func (o *openFile) Allocate(mode, offset, length uint64) error {
	if mode != 0 { // the seccomp filter allows no other
		return unix.EOPNOTSUPP
	}
	return unix.Fallocate(o.fd, 0, int64(offset), int64(length))
}

// Getdent64 implements lisafs.OpenFDImpl.
func (o *openFile) Getdent64(size uint32, rewind bool, record func(lisafs.Dirent64)) error {
	if rewind {
		if _, err := unix.Seek(o.fd, 0, unix.SEEK_SET); err != nil {
			return err
		}
	}
	buf, dir := make([]byte, min(size, maxListing)), o.file.inode
	for found := false; !found; { // no entry means the end, and "." and ".." are left out
		n, err := unix.Getdents(o.fd, buf)
		if n <= 0 {
			return err
		}
		fsutil.ParseDirents(buf[:n], func(ino uint64, offset int64, kind uint8, name string, _ uint16) {
			found = true
			record(lisafs.Dirent64{
				Name: lisafs.SizedString(name), Type: primitive.Uint8(kind), Off: primitive.Uint64(offset),
				Ino:      primitive.Uint64(ino),
				DevMajor: primitive.Uint32(dir.major), DevMinor: primitive.Uint32(dir.minor),
			})
		})
	}
	return nil
}
