package command

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// limitRetransmission calls giveUp when the peer has ignored retransmissions or probes for limit. It watches until the
// connection is closed. TCP_USER_TIMEOUT would also end a connection whose peer merely does not read, such as a task
// that is busy with its input.
func limitRetransmission(conn syscall.RawConn, limit time.Duration, giveUp func()) {
	go func() {
		for range time.Tick(limit / 10) {
			var info *unix.TCPInfo
			var err error
			read := func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }
			if conn.Control(read) != nil || err != nil {
				return
			}
			isIgnored := info.Retransmits >= 2 || info.Probes >= 2
			silence := time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond
			if isIgnored && silence >= limit {
				giveUp()
				return
			}
		}
	}()
}
