package gofer

import (
	"strings"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/abi/linux"
	"gvisor.dev/gvisor/pkg/lisafs"
)

// socket makes a Unix socket, if the seccomp filter allows that.
func (s *server) socket(kind uint32) (int, error) {
	switch {
	case !s.Sockets:
		return -1, unix.EPERM
	case kind != unix.SOCK_STREAM && kind != unix.SOCK_DGRAM && kind != unix.SOCK_SEQPACKET:
		return -1, unix.ENXIO
	}
	return unix.Socket(unix.AF_UNIX, int(kind), 0)
}

// Connect implements lisafs.ControlFDImpl.
func (f *file) Connect(kind uint32) (int, error) {
	fd, err := f.mount.socket(kind)
	if err != nil {
		return -1, err
	}
	if err := f.permitted(func() error { return unix.Connect(fd, &unix.SockaddrUnix{Name: self(f.fd)}) }); err != nil {
		_ = unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// ConnectWithCreds implements lisafs.ControlFDImpl. The other end sees the account, whoever connects.
func (f *file) ConnectWithCreds(kind uint32, _ lisafs.UID, _ lisafs.GID) (int, error) {
	return f.Connect(kind)
}

// ConnectWithGroups implements lisafs.ControlFDImpl, like ConnectWithCreds.
func (f *file) ConnectWithGroups(kind uint32, _ lisafs.UID, _ lisafs.GID, _ []lisafs.GID) (int, error) {
	return f.Connect(kind)
}

// BindAt implements lisafs.ControlFDImpl.
func (f *file) BindAt(
	name string, kind uint32, mode linux.FileMode, uid lisafs.UID, gid lisafs.GID,
) (*lisafs.ControlFD, lisafs.Statx, *lisafs.BoundSocketFD, int, error) {
	if strings.Contains(name, "\x00") { // the address would end there
		return nil, lisafs.Statx{}, nil, -1, unix.EINVAL
	}
	fd, err := f.mount.socket(kind)
	if err != nil {
		return nil, lisafs.Statx{}, nil, -1, err
	}
	donated, err := unix.Dup(fd)
	if err != nil {
		_ = unix.Close(fd)
		return nil, lisafs.Statx{}, nil, -1, err
	}
	c := creation{name, unix.S_IFSOCK, mode, uid, gid}
	control, st, err := f.create(c, func() error {
		if err := unix.SetNonblock(fd, true); err != nil {
			return err
		}
		if err := unix.Fchmod(fd, c.firstMode()); err != nil { // the file gets the socket's mode
			return err
		}
		return unix.Bind(fd, &unix.SockaddrUnix{Name: self(f.fd) + "/" + name})
	})
	if err != nil {
		_ = unix.Close(fd)
		_ = unix.Close(donated)
		return nil, st, nil, -1, err
	}
	b := &boundSocket{fd: fd}
	b.Init(control, b)
	return control, st, b.FD(), donated, nil
}

// boundSocket is a lisafs.BoundSocketFDImpl.
type boundSocket struct {
	lisafs.BoundSocketFD
	fd int
}

// FD implements lisafs.BoundSocketFDImpl.
func (b *boundSocket) FD() *lisafs.BoundSocketFD { return &b.BoundSocketFD }

// Close implements lisafs.BoundSocketFDImpl.
func (b *boundSocket) Close() { _ = unix.Close(b.fd) }

// Listen implements lisafs.BoundSocketFDImpl.
func (b *boundSocket) Listen(backlog int32) error {
	return unix.Listen(b.fd, int(backlog))
}

// Accept implements lisafs.BoundSocketFDImpl. It hides the peer's address, which is a path on the machine.
func (b *boundSocket) Accept() (int, string, error) {
	fd, _, err := unix.Accept4(b.fd, unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC)
	return fd, "", err
}
