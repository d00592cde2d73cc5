// Package wakeup tells a goroutine that there is work for it, through a channel with a buffer of one.
package wakeup

// Send signals c without blocking. If a signal is already pending, the two are merged.
func Send(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
