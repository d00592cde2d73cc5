package userns

import (
	"errors"
	"io/fs"
	"math"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// scripts/vm/nfs.sh builds an image on real NFS.
func TestWhenClosed(t *testing.T) {
	for name, c := range map[string]struct {
		path      string
		err       syscall.Errno
		failures  int
		isRemoved bool
	}{
		"a file is renamed":     {"c", syscall.ENOTEMPTY, 3, true},
		"it was renamed before": {"c/.nfs0001", syscall.EBUSY, 3, true},
		"it stays open":         {"c", syscall.ENOTEMPTY, math.MaxInt, false},
		"a mount point":         {"c/root", syscall.EBUSY, 1, false},
		"another user's":        {"c/file", syscall.EACCES, 1, false},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			err := whenClosed(func(string) error {
				if c.failures == 0 {
					return nil
				}
				c.failures--
				return &fs.PathError{Op: "unlinkat", Path: c.path, Err: c.err}
			}, "c")
			if (c.isRemoved && err != nil) || (!c.isRemoved && !errors.Is(err, c.err)) {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}
