package output

import (
	"os"
	"time"

	"github.com/moby/term"
	"golang.org/x/sys/windows"
)

// NotifyResize signals a channel when the size of the terminal may have changed, until stop is called. Windows has no
// signal for that, so this one comes four times a second.
func NotifyResize(changes chan<- os.Signal) (stop func()) {
	ended := make(chan struct{})
	go func() {
		for tick := time.Tick(250 * time.Millisecond); ; <-tick {
			select {
			case changes <- nil:
			case <-ended:
				return
			}
		}
	}()
	return func() { close(ended) }
}

// HideInput turns the echo of a terminal off. With term.DisableEcho, Ctrl-C would end the process with exit code 0.
func HideInput(fd uintptr, _ *term.State) error {
	return windows.SetConsoleMode(windows.Handle(fd), windows.ENABLE_PROCESSED_INPUT|windows.ENABLE_LINE_INPUT)
}
