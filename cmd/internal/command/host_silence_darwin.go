package command

import (
	"syscall"
	"time"
)

// limitRetransmission makes the kernel end the connection when the peer has ignored retransmissions for limit.
func limitRetransmission(conn syscall.RawConn, limit time.Duration, _ func()) {
	_ = conn.Control(func(fd uintptr) { // without the option, the kernel's own limit applies
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_RXT_CONNDROPTIME, int(limit.Seconds()))
	})
}
