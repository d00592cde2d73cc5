package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// The request that stops a file system, and its flag for writing nothing more, not even the journal. ext4 calls them
// EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH, and XFS has the same numbers.
const (
	shutdownRequest = 0x8004587d
	noLogFlush      = 2
)

// drive is a file system in an image file, on which CutPower can simulate a power loss. It is mounted only in the mount
// namespace of its Host.
type drive struct {
	image string
	// device is the number of the loop device that the last boot has attached.
	device uint64
}

// fillDrive makes a file system with a host's files. The arguments are its type, its file, and the host's directory.
const fillDrive = `
truncate -s 4G $2
mkfs.$1 -q $2
mkdir $2.mount
mount -o loop $2 $2.mount
cp -a $3/home $3/crontabs $3/log $2.mount
umount $2.mount
`

// UseDrive reboots a host with its home directories and crontabs on a file system of their own, "ext4" or "xfs". From
// then on the test reaches them through Path, and not through Home.
func (h *Host) UseDrive(t testing.TB, fileSystem string) {
	t.Helper()
	skiptest.Program(t, "losetup", "mount")
	if fileSystem == "xfs" {
		skiptest.Program(t, "mkfs.xfs", "xfsprogs")
	} else {
		skiptest.Program(t, "mkfs.ext4", "e2fsprogs")
	}
	h.SwitchOff()
	h.drive = &drive{image: filepath.Join(h.disk, "drive")}
	must(t, "unshare", nil, "--mount", "--propagation=private",
		"sh", "-ec", fillDrive, "sh", fileSystem, h.drive.image, h.disk)
	h.SwitchOn(t)
}

// Path returns the path through which the test can access a file of a running host.
func (h *Host) Path(name string) string {
	return filepath.Join(fmt.Sprintf("/proc/%d/root", h.init.Process.Pid), name)
}

// attach returns a loop device for a boot, or "" for a host without a drive. After release, the kernel detaches the
// device as soon as it is not mounted, however the test ends.
func (d *drive) attach(t testing.TB) (device string, release func()) {
	t.Helper()
	if d == nil {
		return "", func() {}
	}
	polltest.Eventually(t, time.Minute, "the end of the drive's last mount", func() error {
		if attached := must(t, "losetup", nil, "--associated", d.image); strings.TrimSpace(attached) != "" {
			return errors.New(attached)
		}
		return nil
	})
	device = strings.TrimSpace(must(t, "losetup", nil, "--find", "--show", d.image))
	release = func() { must(t, "losetup", nil, "--detach", device) }
	var stat unix.Stat_t
	if err := unix.Stat(device, &stat); err != nil {
		release()
		t.Fatal(err)
	}
	d.device = stat.Rdev
	return device, release
}

// CutPower simulates a power loss on hosts that use a drive (UseDrive). They lose all data that was not flushed to it.
func CutPower(t testing.TB, hosts ...*Host) {
	t.Helper()
	// The drives stop first, because unmounting would flush all pending writes.
	for _, h := range hosts {
		if err := h.stopDrive(); err != nil {
			t.Fatalf("cut the power of %s: %v", h.Name, err)
		}
	}
	for _, h := range hosts {
		h.power.Close()
	}
	for _, h := range hosts {
		h.SwitchOff()
	}
}

func (h *Host) stopDrive() error {
	if h.drive == nil || h.init == nil {
		return errors.New("it has no drive, or is off")
	}
	home, err := os.Open(h.Path("/home"))
	if err != nil {
		return err
	}
	defer home.Close()
	if err := h.drive.checkHolds(home); err != nil {
		return err
	}
	return unix.IoctlSetPointerInt(int(home.Fd()), shutdownRequest, noLogFlush)
}

// checkHolds returns an error unless an open file is on the drive. Stopping any other file system would ruin the
// machine that runs the tests. While the file is open, its device cannot be attached to something else.
func (d *drive) checkHolds(f *os.File) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &stat); err != nil {
		return err
	}
	number := fmt.Sprintf("%d:%d", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	if stat.Dev != d.device {
		return fmt.Errorf("%s is on the device %s, which is not the host's loop device", f.Name(), number)
	}
	backing, err := os.ReadFile("/sys/dev/block/" + number + "/loop/backing_file")
	if err != nil {
		return err
	}
	attached, err := os.Stat(strings.TrimSpace(string(backing)))
	if err != nil {
		return err
	}
	image, err := os.Stat(d.image)
	if err != nil {
		return err
	}
	if !os.SameFile(attached, image) {
		return fmt.Errorf("the device %s has another file than %s", number, d.image)
	}
	return nil
}
