//go:build unix

package output

import (
	"os"
	"os/signal"
	"syscall"
)

// NotifyResize signals a channel when the size of the terminal may have changed, until stop is called.
func NotifyResize(changes chan<- os.Signal) (stop func()) {
	signal.Notify(changes, syscall.SIGWINCH)
	return func() { signal.Stop(changes) }
}
