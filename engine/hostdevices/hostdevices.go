// Package hostdevices finds the devices that services ask for on this machine: by their paths, or in the specs of the
// Container Device Interface (CDI). It remembers nothing, because devices come and go, and each update of a driver
// changes the specs. It never opens a device, because opening a serial port can reset the hardware behind it.
package hostdevices

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrMissing is wrapped by the errors for a device that the machine lacks. Other errors mean that it cannot be used.
var ErrMissing = errors.New("no such device")

type missingError string

func (e missingError) Error() string { return string(e) }
func (missingError) Unwrap() error   { return ErrMissing }

func missing(format string, args ...any) error { return missingError(fmt.Sprintf(format, args...)) }

// ErrBlocked is wrapped by the errors for a device that the machine has, but that needs a permission or a new CDI spec.
var ErrBlocked = errors.New("the device is blocked")

type blockedError struct{ error }

func (e blockedError) Unwrap() []error { return []error{e.error, ErrBlocked} }

// File is a device file of the machine, with its path in a container.
type File struct {
	Path, Target string
	stat         unix.Stat_t
}

func isDevice(st unix.Stat_t) bool {
	return st.Mode&unix.S_IFMT == unix.S_IFCHR || st.Mode&unix.S_IFMT == unix.S_IFBLK
}

// Find returns the device at a path, or all devices in that directory. It follows a link at the path itself.
func Find(source, target string) ([]File, error) {
	f := File{Target: target}
	var err error
	if f.Path, err = filepath.EvalSymlinks(source); err == nil {
		err = unix.Stat(f.Path, &f.stat)
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("the node's account may not look at %s: %w", source, fs.ErrPermission)
	case err != nil:
		return nil, missing("%s does not exist", source)
	case isDevice(f.stat):
		return []File{f}, nil
	case f.stat.Mode&unix.S_IFMT != unix.S_IFDIR:
		return nil, missing("%s is not a device", source)
	}
	found := f.below()
	if len(found) == 0 {
		return nil, missing("%s has no devices", source)
	}
	return found, nil
}

// maxEntries bounds the search in a directory, which may be full of other files.
const maxEntries = 4096

// below returns the devices in a directory. It leaves out the terminals and file systems that each container has of its
// own, in case the directory is /dev.
func (dir File) below() (found []File) {
	seen := 0
	_ = filepath.WalkDir(dir.Path, func(name string, entry fs.DirEntry, err error) error {
		seen++
		if seen > maxEntries {
			return fs.SkipAll
		}
		f := File{Path: name, Target: path.Join(dir.Target, strings.TrimPrefix(name, dir.Path))}
		if err != nil || entry.Type().IsRegular() || unix.Lstat(name, &f.stat) != nil {
			return nil
		}
		if entry.IsDir() && f.stat.Dev != dir.stat.Dev {
			return fs.SkipDir
		}
		if isDevice(f.stat) && f.Target != "/dev/ptmx" && f.Target != "/dev/console" {
			found = append(found, f)
		}
		return nil
	})
	return found
}

// usbDir has a directory for each bus, with a file for each device.
const usbDir = "/dev/bus/usb"

// USBDevices are all files of usbDir, as the rules of control groups name them.
const USBDevices = "c 189:*"

// IsUSBDir reports whether a path is a directory of raw USB devices. A container needs the directory itself, because a
// device returns under a new number after a reset, and after it has loaded its firmware.
func IsUSBDir(source string) bool { return source == usbDir || path.Dir(source) == usbDir }

// Group returns the ID of the device's group, and whether its members may do more with the device than others.
func (f File) Group() (gid int, matters bool) {
	return int(f.stat.Gid), f.stat.Mode>>3&^f.stat.Mode&0o6 != 0
}

// NeedsGroup reports whether this process may use a device only through one of its supplementary groups.
func (f File) NeedsGroup() bool {
	groups, _ := os.Getgroups()
	gid, matters := f.Group()
	return matters && slices.Contains(groups, gid) && gid != os.Getgid()
}

// Access is how the containers of an engine reach devices.
type Access int

const (
	// AsAccount is with the rights of this process.
	AsAccount Access = iota
	// WithoutGroups is AsAccount without the supplementary groups.
	WithoutGroups
	// AsRoot is through an engine that runs as root.
	AsRoot
)

// Check returns an error unless containers can open at least one of some files, with Docker's permissions. A directory
// such as /dev/dri has devices of several groups, and few programs need them all.
func (a Access) Check(files []File, permissions string) (first error) {
	for _, f := range files {
		err := a.check(f, permissions)
		if err == nil {
			return nil
		}
		if first == nil || strings.Contains(f.Path, "/renderD") { // the one that transcoding needs
			first = blockedError{err}
		}
	}
	return first
}

// errForbidden is the refusal of a control group, as in a job of Slurm that was given other GPUs.
var errForbidden = errors.New("the node's control group forbids it")

func (a Access) check(f File, permissions string) error {
	if a == AsRoot {
		return nil
	}
	var mode uint32
	if strings.Contains(permissions, "r") {
		mode |= unix.R_OK
	}
	if strings.Contains(permissions, "w") {
		mode |= unix.W_OK
	}
	switch err := unix.Access(f.Path, mode); {
	case errors.Is(err, unix.EPERM):
		return fmt.Errorf("%s cannot be opened: %w", f.Path, errForbidden)
	case err != nil && f.stat.Mode&0o060 != 0 && f.stat.Gid != 0:
		return fmt.Errorf("the node may not open %s: add its account to the group %s, and reboot the machine",
			f.Path, groupName(f.stat.Gid))
	case err != nil:
		return fmt.Errorf("the node may not open %s: give its account access with a udev rule", f.Path)
	case a == WithoutGroups && f.NeedsGroup() && int(f.stat.Uid) != os.Getuid():
		return fmt.Errorf("%s needs the group %s, which the node's engine does not pass to containers: use the "+
			"built-in engine's native runtime, or make the account the device's owner", f.Path, groupName(f.stat.Gid))
	}
	return nil
}

func groupName(gid uint32) string {
	id := strconv.FormatUint(uint64(gid), 10)
	if g, err := user.LookupGroupId(id); err == nil {
		return g.Name
	}
	return id
}
