package copier

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/engine/owners"
)

// ofMachine reports whether an attribute belongs to the machine's security modules or its file system, not to the data.
func ofMachine(name string) bool {
	return slices.ContainsFunc([]string{
		"security.selinux", "security.SMACK", "security.apparmor", "security.ima", "security.evm", "trusted.",
		"system.nfs4", "btrfs.", "bcachefs",
	}, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// path names the file for calls that take no directory.
func (f *file) path() string { return fmt.Sprintf("/proc/self/fd/%d/%s", f.dir, f.name) }

// xattrNames returns the sorted names of the file's attributes. buf has room for the longest list, 64 KiB.
func (f *file) xattrNames(buf []byte) ([]string, error) {
	list := func(buf []byte) (int, error) {
		if f.fd >= 0 {
			return unix.Flistxattr(f.fd, buf)
		}
		return unix.Llistxattr(f.path(), buf)
	}
	n, err := list(nil) // most have none, and the kernel would allocate as much as buf has
	if n > 0 {
		n, err = list(buf)
	}
	if n == 0 || errors.Is(err, unix.ENOTSUP) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	names := slices.DeleteFunc(strings.Split(string(buf[:n-1]), "\x00"), ofMachine)
	slices.Sort(names)
	return names, nil
}

func (f *file) xattrs(buf []byte) (all []snapshot.Xattr, err error) {
	names, err := f.xattrNames(buf)
	for _, name := range names {
		get := func(buf []byte) (int, error) {
			if f.fd >= 0 {
				return unix.Fgetxattr(f.fd, name, buf)
			}
			return unix.Lgetxattr(f.path(), name, buf)
		}
		n, err := get(buf[:256])
		if errors.Is(err, unix.ERANGE) {
			n, err = get(buf)
		}
		if errors.Is(err, unix.ENODATA) { // removed meanwhile
			continue
		} else if err != nil {
			return nil, fmt.Errorf("attribute %q: %w", name, err)
		}
		all = append(all, snapshot.Xattr{Name: name, Value: string(buf[:n])})
	}
	return all, err
}

// setXattr sets an attribute, or removes it if value is nil.
func (f *file) setXattr(name string, value []byte) error {
	switch {
	case f.fd >= 0 && value == nil:
		return unix.Fremovexattr(f.fd, name)
	case f.fd >= 0:
		return unix.Fsetxattr(f.fd, name, value, 0)
	case value == nil:
		return unix.Lremovexattr(f.path(), name)
	}
	return unix.Lsetxattr(f.path(), name, value, 0)
}

// rootsAlone reports whether only root can have set a file's attributes. Others must not make up an owner or a device.
func rootsAlone(uid, mode uint32) bool { return uid == 0 && mode&0o022 == 0 }

// restoreKept removes owners.Attribute from an entry. If believe is set, it applies the owner, mode, device and
// attributes that are recorded there. So metadata that a node cannot set on a file survives a stay on that node.
func restoreKept(e *snapshot.Entry, believe bool) {
	i := slices.IndexFunc(e.Xattrs, func(x snapshot.Xattr) bool { return x.Name == owners.Attribute })
	if i < 0 {
		return
	}
	kept, ok := owners.Parse([]byte(e.Xattrs[i].Value), e.Mode)
	e.Xattrs = slices.Delete(e.Xattrs, i, i+1)
	if !ok || !believe {
		return
	}
	was := *e
	e.UID, e.GID = kept.UID, kept.GID
	e.Xattrs = slices.Clone(e.Xattrs)
	if kept.Device == 0 {
		e.Mode = kept.Mode
	} else if e.Type == snapshot.File && e.Size == 0 {
		e.Type = snapshot.Type(kept.Device)
		e.Mode = kept.Mode
		e.Major, e.Minor = kept.Major, kept.Minor
	}
	for _, x := range kept.Xattrs {
		e.Xattrs = append(e.Xattrs, snapshot.Xattr(x))
	}
	slices.SortStableFunc(e.Xattrs, func(a, b snapshot.Xattr) int { return strings.Compare(a.Name, b.Name) })
	e.Xattrs = slices.CompactFunc(e.Xattrs, func(a, b snapshot.Xattr) bool { return a.Name == b.Name })
	if e.Check() != nil {
		*e = was
	}
}

func isDevice(t snapshot.Type) bool { return t == snapshot.CharDevice || t == snapshot.BlockDevice }
