package shim

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/flocktest"
)

func TestFailedLockBlamesNoShim(t *testing.T) {
	flocktest.Refuse(t, flocktest.Any, unix.ENOLCK)
	_, err := takeLock(t.TempDir(), 0)
	if !errors.Is(err, unix.ENOLCK) || strings.Contains(err.Error(), "another shim") {
		t.Error(err)
	}
}

// A rotation looks for readers with an exclusive lock, which NFS 4 refuses on a file that is open only for reading.
func TestRotationLocksWritableFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), LogFile)
	o, err := openOutput(path, Spec{LogSize: 10})
	if err != nil {
		t.Fatal(err)
	}
	defer o.close()
	reader, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	if err := unix.Flock(int(reader.Fd()), unix.LOCK_SH); err != nil {
		t.Fatal(err)
	}
	o.write("stdout", []byte("one\ntwo\n"))
	flags, err := unix.FcntlInt(o.dropped.Fd(), unix.F_GETFL, 0)
	if err != nil || flags&unix.O_ACCMODE == unix.O_RDONLY {
		t.Errorf("the reader's file is open with the flags %#o: %v", flags, err)
	}
}
