package runsc

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/hostarch"
)

// ErrNoExecMem is the result of CheckExecMem where gVisor cannot run.
var ErrNoExecMem = errors.New("gVisor has to make memory executable, which SELinux (execmem) or systemd " +
	"(MemoryDenyWriteExecute) forbids here")

// Check returns why gVisor cannot run on this machine, or nil.
func Check() error {
	if size := os.Getpagesize(); size != hostarch.PageSize {
		return fmt.Errorf("gVisor needs memory pages of %d KiB, and this kernel has %d KiB",
			hostarch.PageSize>>10, size>>10)
	}
	if _, err := unix.Openat2(-1, "", &unix.OpenHow{}); errors.Is(err, unix.ENOSYS) {
		return errors.New("gVisor needs Linux 5.6 or later")
	}
	return CheckExecMem()
}

// CheckExecMem does what the sentry does with the code that it writes at its start.
func CheckExecMem() error {
	page, err := unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return nil // not a matter of permissions
	}
	defer unix.Munmap(page)
	if errors.Is(unix.Mprotect(page, unix.PROT_READ|unix.PROT_EXEC), os.ErrPermission) {
		return ErrNoExecMem
	}
	return nil
}
