//go:build linux

// Package descriptors keeps a process from passing on file descriptors by accident.
//
// Go opens its own files with close-on-exec, but os/exec passes on every descriptor without that flag: those that the
// process has inherited from a script or a CI runner, and the pipe that gVisor opens while it is initialized.
package descriptors

import (
	"fmt"
	"math"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// first is the lowest descriptor that is not a standard stream.
const first = 3

// CloseOnExec marks all open descriptors but the standard streams as close-on-exec. They stay usable, and a child still
// gets those in exec.Cmd.ExtraFiles.
func CloseOnExec() error {
	if unix.CloseRange(first, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC) == nil {
		return nil
	}
	return markListed()
}

// markListed marks each descriptor in /proc/self/fd. It is the fallback for kernels before Linux 5.11, and for seccomp
// profiles that do not allow close_range.
func markListed() error {
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return fmt.Errorf("list the open descriptors: %w", err)
	}
	for _, entry := range open {
		if fd, err := strconv.Atoi(entry.Name()); err == nil && fd >= first {
			unix.CloseOnExec(fd)
		}
	}
	return nil
}
