//go:build unix

package output

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/moby/term"
)

// NotifyResize signals a channel when the size of the terminal may have changed, until stop is called.
func NotifyResize(changes chan<- os.Signal) (stop func()) {
	signal.Notify(changes, syscall.SIGWINCH)
	return func() { signal.Stop(changes) }
}

// HideInput turns the echo of a terminal off. state is its present one.
func HideInput(fd uintptr, state *term.State) error { return term.DisableEcho(fd, state) }
