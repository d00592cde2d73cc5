// Package wakeup tells a goroutine that there is work for it, through a channel with a buffer of one.
package wakeup

// Send never blocks: a signal that has not been received yet stands for this one, too.
func Send(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
