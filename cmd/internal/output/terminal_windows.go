package output

import (
	"os"
	"time"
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
