// Package owners keeps the owner and the mode of a file in an extended attribute, for accounts that have a single user
// ID.
//
// Such an account cannot give a file away, and must not let a task make a set-user-ID program of its own. Without
// capabilities it cannot even read its own file of mode 0000. So the file belongs to the account and stays readable to
// it, and the attribute has a Record of what tasks see. gVisor's file server, the copier of volumes and the adoption of
// volumes all use it.
//
// The real mode equals the task's mode where possible, since other programs on the machine see only the real one. A
// recorded mode is valid only while the real mode is unchanged, so a chmod on the machine takes effect.
//
// Only regular files and directories can have the attribute. Links, pipes and sockets belong to the recorded owner of
// their directory.
//
// The functions follow a link at the end of a path: callers pass a descriptor's name in /proc/self/fd.
package owners

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Attribute is the name of the extended attribute.
const Attribute = "user.meshswarm"

// maxValue is the kernel's limit for a value, and for a list of names.
const maxValue = 64 << 10

// ErrNotKept means that the file or its file system takes no attribute.
var ErrNotKept = errors.New("the file cannot keep an owner")

// Path returns the path of an open file, which may be an O_PATH descriptor.
func Path(fd int) string { return fmt.Sprint("/proc/self/fd/", fd) }

// CanKeep reports whether a file with this st_mode is of a type that has attributes.
func CanKeep(actual uint32) bool { return isDir(actual) || actual&unix.S_IFMT == unix.S_IFREG }

func isDir(actual uint32) bool { return actual&unix.S_IFMT == unix.S_IFDIR }

// Read returns the record of a file whose st_mode is actual. If it has none, the result has only its real mode. The
// error is EACCES if there is a record that only Unlock makes readable.
func Read(path string, actual uint32) (r Record, found bool, err error) {
	value := make([]byte, 128)
	n, err := unix.Getxattr(path, Attribute, value)
	if errors.Is(err, unix.ERANGE) {
		value = make([]byte, maxValue)
		n, err = unix.Getxattr(path, Attribute, value)
	}
	if meansNoRecord(err, path) {
		err = nil
	}
	r, found = Parse(value[:max(n, 0)], actual)
	return r, found, err
}

// meansNoRecord reports whether an error from reading a file's attribute only says that the file has none.
func meansNoRecord(err error, path string) bool {
	if errors.Is(err, unix.ENODATA) || refused(err) {
		return true
	}
	return errors.Is(err, unix.EACCES) && !listed(path)
}

// listed reports whether a file has the attribute. Listing attributes needs no read permission.
func listed(path string) bool {
	names := make([]byte, maxValue)
	n, _ := unix.Listxattr(path, names)
	return slices.Contains(strings.Split(string(names[:max(n, 0)]), "\x00"), Attribute)
}

func refused(err error) bool { return errors.Is(err, unix.ENOTSUP) || errors.Is(err, unix.EPERM) }

// harmless returns a mode without the bits that would run a program as the account.
func harmless(mode, actual uint32) uint32 {
	if isDir(actual) {
		return mode & 0o3777
	}
	return mode & 0o1777
}

// forOwner returns the bits that let the owner of a file read it (0o400) or also write it (0o600).
func forOwner(bits, actual uint32) uint32 {
	if isDir(actual) {
		return bits | 0o100
	}
	return bits
}

// Unlocked returns the real mode to use for the mode that a task has set. It lets the account read and write the file,
// and has no bits that would run a program as the account. actual is the file's st_mode.
func Unlocked(mode, actual uint32) uint32 { return harmless(mode, actual) | forOwner(0o600, actual) }

// Write stores a record for one of the account's files, whose st_mode is actual, and sets the real mode. implied, which
// may be nil, is the owner that readers assume for a file without a record. If it is the record's owner, and the real
// mode expresses the rest, the file is left without the attribute. With ErrNotKept only the mode was set, without the
// bits that would run a program as the account.
func Write(path string, actual uint32, r Record, implied *Owner) error {
	now := actual & 0o7777
	mode := harmless(r.Mode, actual) | forOwner(0o400, actual)
	change := func() error { return unix.Setxattr(path, Attribute, r.Encode(mode), 0) }
	ownerImplied := implied != nil && *implied == r.Owner
	modeSaysRest := mode == r.Mode && r.Device == 0 && len(r.Xattrs) == 0
	if ownerImplied && modeSaysRest {
		change = func() error {
			if _, found, err := Read(path, actual); !found && err == nil {
				return nil
			}
			return unix.Removexattr(path, Attribute)
		}
	}
	err := error(unix.EPERM)
	if CanKeep(actual) {
		err = change()
	}
	if errors.Is(err, unix.EACCES) && unix.Chmod(path, now|0o200) == nil {
		now |= 0o200
		err = change()
	}
	if refused(err) {
		mode, err = harmless(r.Mode, actual), ErrNotKept
	} else if err != nil {
		mode = actual & 0o7777
	}
	if mode != now {
		if err := unix.Chmod(path, mode); err != nil {
			return err
		}
	}
	return err
}

// Unlock lets the account read and write one of its files, whatever its mode is. If the file can take a record, the
// record preserves the old mode and the file stays unlocked; owner is then recorded for a file that had no record.
// Otherwise, or if owner is nil, the mode is wrong until the caller calls relock. Unlock does nothing to the files of
// other accounts.
func Unlock(path string, owner *Owner) (relock func()) {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil || st.Mode&unix.S_IFMT == unix.S_IFLNK {
		return func() {}
	}
	was := st.Mode & 0o7777
	open := was | forOwner(0o600, st.Mode)
	if open == was || unix.Chmod(path, open) != nil {
		return func() {}
	}
	if r, found, err := Read(path, st.Mode); owner != nil && err == nil {
		if !found {
			r.Owner = *owner
		}
		if unix.Setxattr(path, Attribute, r.Encode(open), 0) == nil {
			return func() {}
		}
	}
	return func() { _ = unix.Chmod(path, was) } // the same chmod has just succeeded
}
