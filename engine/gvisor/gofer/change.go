package gofer

import (
	"errors"
	"math"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/abi/linux"
	"gvisor.dev/gvisor/pkg/lisafs"

	"github.com/meshswarm/meshswarm/engine/owners"
)

const ownerMask = unix.STATX_UID | unix.STATX_GID

// SetStat implements lisafs.ControlFDImpl.
func (f *file) SetStat(r lisafs.SetStatReq) (failed uint32, last error) {
	for _, part := range []struct {
		mask uint32
		set  func(lisafs.SetStatReq) error
	}{
		{unix.STATX_SIZE, f.setSize},
		{ownerMask | unix.STATX_MODE, f.setOwnerAndMode},
		{unix.STATX_ATIME | unix.STATX_MTIME, f.setTimes},
	} {
		if r.Mask&part.mask == 0 {
			continue
		}
		if err := part.set(r); err != nil {
			failed, last = failed|r.Mask&part.mask, err
		}
	}
	return failed, last
}

func (f *file) setSize(r lisafs.SetStatReq) error {
	if !f.IsRegular() {
		return unix.EINVAL
	}
	fd, err := f.reopen(unix.O_WRONLY)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Ftruncate(fd, int64(r.Size))
}

func (f *file) setTimes(r lisafs.SetStatReq) error {
	times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, {Nsec: unix.UTIME_OMIT}}
	if r.Mask&unix.STATX_ATIME != 0 {
		times[0] = unix.Timespec{Sec: r.Atime.Sec, Nsec: r.Atime.Nsec}
	}
	if r.Mask&unix.STATX_MTIME != 0 {
		times[1] = unix.Timespec{Sec: r.Mtime.Sec, Nsec: r.Mtime.Nsec}
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, self(f.fd), times, 0)
}

// setOwnerAndMode succeeds without effect where an owner cannot be kept: programs that fail to chown their files
// mostly run well without.
func (f *file) setOwnerAndMode(r lisafs.SetStatReq) error {
	m := f.mount
	m.changing.Lock()
	defer m.changing.Unlock()
	st, err := f.statx()
	if err != nil {
		return err
	}
	kind, setsMode := st.Mode&unix.S_IFMT, r.Mask&unix.STATX_MODE != 0
	if setsMode && kind == unix.S_IFLNK {
		return unix.EOPNOTSUPP
	}
	if m.Real || st.UID != m.account.UID {
		return f.setReal(r)
	}
	kept, err := f.record(st)
	if errors.Is(err, unix.EACCES) {
		relock := owners.Unlock(self(f.fd), nil)
		kept, err = f.record(st)
		relock()
	}
	if err != nil {
		return err
	}
	kept.Owner = withOwner(kept.Owner, r)
	if setsMode {
		kept.Mode = r.Mode & 0o7777
	} else if kind == unix.S_IFREG { // as chown(2) does
		kept.Mode &^= unix.S_ISUID
		if kept.Mode&unix.S_IXGRP != 0 {
			kept.Mode &^= unix.S_ISGID
		}
	}
	return f.keep(uint32(st.Mode), kept)
}

// withOwner returns o with the IDs that a request sets.
func withOwner(o owners.Owner, r lisafs.SetStatReq) owners.Owner {
	if r.Mask&unix.STATX_UID != 0 && r.UID.Ok() {
		o.UID = uint32(r.UID)
	}
	if r.Mask&unix.STATX_GID != 0 && r.GID.Ok() {
		o.GID = uint32(r.GID)
	}
	return o
}

// setReal changes the file's real owner and mode instead of a record. The owner comes first, because chown clears bits
// of the mode.
func (f *file) setReal(r lisafs.SetStatReq) error {
	if f.mount.Real && r.Mask&ownerMask != 0 {
		o := withOwner(owners.Owner{UID: math.MaxUint32, GID: math.MaxUint32}, r)
		const flags = unix.AT_EMPTY_PATH | unix.AT_SYMLINK_NOFOLLOW // the seccomp filter allows no others
		if err := unix.Fchownat(f.fd, "", int(o.UID), int(o.GID), flags); err != nil {
			return err
		}
	}
	if r.Mask&unix.STATX_MODE == 0 {
		return nil
	}
	if !f.mount.Real {
		r.Mode &^= unix.S_ISUID | unix.S_ISGID
	}
	return unix.Chmod(self(f.fd), r.Mode&0o7777)
}

// keep stores a record for one of the account's files, whose st_mode is actual.
func (f *file) keep(actual uint32, r owners.Record) error {
	if !owners.CanKeep(actual) {
		f.mount.given.Store(f.inode, given{r.Owner, f})
	}
	implied := &f.unrecorded
	if f.mount.config.Volume {
		implied = nil
	}
	if actual&unix.S_IFMT == unix.S_IFLNK {
		return nil
	}
	if err := owners.Write(self(f.fd), actual, r, implied); !errors.Is(err, owners.ErrNotKept) {
		return err
	}
	return nil
}

// GetXattr implements lisafs.ControlFDImpl.
func (f *file) GetXattr(name string, size uint32, buffer func(uint32) []byte) (uint16, error) {
	if name == owners.Attribute {
		return 0, unix.ENODATA
	}
	if size == 0 || size > math.MaxUint16 { // the sentry needs the value to tell its size
		size = math.MaxUint16
	}
	var n int
	err := f.permitted(func() (err error) {
		n, err = unix.Getxattr(self(f.fd), name, buffer(size))
		return err
	})
	return uint16(max(n, 0)), err
}

// ListXattr implements lisafs.ControlFDImpl.
func (f *file) ListXattr(uint64) (lisafs.StringArray, error) {
	list := make([]byte, 256)
	n, err := unix.Listxattr(self(f.fd), list)
	if errors.Is(err, unix.ERANGE) {
		list = make([]byte, linux.XATTR_LIST_MAX)
		n, err = unix.Listxattr(self(f.fd), list)
	}
	hidden := func(name string) bool { return name == "" || name == owners.Attribute }
	return slices.DeleteFunc(strings.Split(string(list[:max(n, 0)]), "\x00"), hidden), err
}

// SetXattr implements lisafs.ControlFDImpl.
func (f *file) SetXattr(name, value string, flags uint32) error {
	return f.changeXattr(name, func() error { return unix.Setxattr(self(f.fd), name, []byte(value), int(flags)) })
}

// RemoveXattr implements lisafs.ControlFDImpl.
func (f *file) RemoveXattr(name string) error {
	return f.changeXattr(name, func() error { return unix.Removexattr(self(f.fd), name) })
}

// changeXattr allows only the application's own attributes. The others mean something to the machine.
func (f *file) changeXattr(name string, change func() error) error {
	switch {
	case name == owners.Attribute:
		return unix.EPERM
	case !strings.HasPrefix(name, linux.XATTR_USER_PREFIX):
		return unix.EOPNOTSUPP
	}
	return f.permitted(change)
}
