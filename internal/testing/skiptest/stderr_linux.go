package skiptest

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// goStderr returns the standard error of the go command that has started this test, or nil.
func goStderr() *os.File {
	parent := os.Getppid()
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", parent))
	if err != nil || string(name) != "go\n" {
		return nil
	}
	path := fmt.Sprintf("/proc/%d/fd/2", parent)
	if info, err := os.Stat(path); err == nil && info.Mode()&(os.ModeCharDevice|os.ModeNamedPipe) != 0 {
		stream, _ := os.OpenFile(path, os.O_WRONLY|unix.O_NONBLOCK|unix.O_NOCTTY, 0) // nil after an error
		return stream
	}
	// A file that is opened again has its own offset, so the go command would overwrite the text.
	process, err := unix.PidfdOpen(parent, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(process)
	fd, err := unix.PidfdGetfd(process, unix.Stderr, 0)
	if err != nil {
		return nil
	}
	return os.NewFile(uintptr(fd), path)
}
