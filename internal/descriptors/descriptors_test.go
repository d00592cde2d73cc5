//go:build linux

package descriptors

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestCloseOnExec(t *testing.T) {
	for name, mark := range map[string]func() error{"this kernel": CloseOnExec, "without close_range": markListed} {
		t.Run(name, func(t *testing.T) {
			want := map[int]int{unix.Stdout: 0, unix.Stderr: 0}
			for _, lowest := range []int{first, 900} {
				fd, err := unix.FcntlInt(os.Stderr.Fd(), unix.F_DUPFD, lowest)
				if err != nil {
					t.Fatal(err)
				}
				defer unix.Close(fd)
				want[fd] = unix.FD_CLOEXEC
			}
			if err := mark(); err != nil {
				t.Fatal(err)
			}
			for fd, flags := range want {
				if got, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); got != flags || err != nil {
					t.Errorf("descriptor %d has the flags %d (%v), want %d", fd, got, err, flags)
				}
			}
		})
	}
}
