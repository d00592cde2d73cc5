package gvisor

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// unmountSignal is the unmounter's descriptor of a pipe from the gofer.
const unmountSignal = 3

// runUnmounter is the process that unmounts /proc for the gofer, and does not return. In a build with cgo, the gofer
// executes itself again to drop its capabilities, and can then no longer do that itself.
func runUnmounter(args []string) {
	if err := unmountOnSignal(args); err != nil {
		fmt.Fprintln(os.Stderr, unmounterName+":", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func unmountOnSignal(args []string) error {
	if len(args) != 1 {
		return errors.New("the only argument is a directory")
	}

	if _, err := os.NewFile(unmountSignal, "pipe").Read(make([]byte, 1)); err != nil {
		return fmt.Errorf("wait for the gofer: %w", err)
	}
	if err := unix.Unmount(args[0], unix.MNT_DETACH); err != nil {
		return fmt.Errorf("unmount %s: %w", args[0], err)
	}
	return nil
}
