package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// Disk is a loop device with ext4 that holds the data directory of one node.
type Disk struct {
	device string // major:minor
	dir    string // where it is mounted
}

// MountDisk gives a node that has not started yet a Disk. removeNode unmounts it, which frees it.
func (s *Machines) MountDisk(i int) Disk {
	s.T.Helper()
	skiptest.Program(s.T, "mkfs.ext4", "e2fsprogs")
	image, dir := filepath.Join(s.Nodes[i-1].Dir, "disk"), filepath.Join(s.Nodes[i-1].Dir, "d")
	must(s.T, "mkfs.ext4", nil, "-q", "-E", "lazy_journal_init=1", image, "16G")
	must(s.T, "mount", nil, "-o", "loop,noinit_itable,X-mount.mkdir", image, dir)
	must(s.T, "rmdir", nil, filepath.Join(dir, "lost+found"))
	must(s.T, "chmod", nil, "700", dir)
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		s.T.Fatal(err)
	}
	return Disk{fmt.Sprintf("%d:%d", unix.Major(stat.Dev), unix.Minor(stat.Dev)), dir}
}

// Written writes out what is cached for the disk. It returns the bytes and the flushes that the device has received so
// far, including those for the file system's journal.
func (d Disk) Written(t testing.TB) (bytes, flushes float64) {
	t.Helper()
	must(t, "sync", nil, "--file-system", d.dir)
	text, err := os.ReadFile(filepath.Join("/sys/dev/block", d.device, "stat"))
	const sectorsField, flushesField, sector = 6, 15, 512 // the kernel's Documentation/block/stat.rst
	fields := strings.Fields(string(text))
	if err != nil || len(fields) <= flushesField {
		t.Fatalf("statistics of the device %s: %q %v", d.device, text, err)
	}
	sectors, _ := strconv.ParseFloat(fields[sectorsField], 64) // they are digits
	flushes, _ = strconv.ParseFloat(fields[flushesField], 64)
	return sectors * sector, flushes
}
