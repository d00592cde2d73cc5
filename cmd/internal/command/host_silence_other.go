//go:build !linux && !darwin

package command

import (
	"syscall"
	"time"
)

// limitRetransmission leaves the limit to the system. Windows gives up after a few retransmissions.
func limitRetransmission(syscall.RawConn, time.Duration, func()) {}
