package runsc

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// ErrNoExecMem is the result of CheckExecMem where gVisor cannot run.
var ErrNoExecMem = errors.New("gVisor has to make memory executable, which SELinux (execmem) or systemd " +
	"(MemoryDenyWriteExecute) forbids here")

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
