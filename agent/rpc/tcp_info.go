package rpc

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Acknowledges reports whether a node's machine acknowledges what is sent over the node's connection from addr
// (host:port): it has acknowledged everything, or something within the given time. The machine's kernel does that even
// if the node's process hangs. If a proxy is in between, it is the proxy's kernel.
func (s *Server) Acknowledges(nodeID, addr string, within time.Duration) bool {
	return acknowledges(s.conn(nodeID, addr), within)
}

// Retransmitted returns how many segments were sent again over such a connection, and 0 if there is none.
func (s *Server) Retransmitted(nodeID, addr string) uint32 {
	if info := tcpInfo(s.conn(nodeID, addr)); info != nil {
		return info.Total_retrans
	}
	return 0
}

func (s *Server) conn(nodeID, addr string) net.Conn {
	for _, c := range s.conns.of(nodeID) {
		if c.RemoteAddr().String() == addr {
			return c.Conn
		}
	}
	return nil
}

func acknowledges(c net.Conn, within time.Duration) bool {
	info := tcpInfo(c)
	return info != nil &&
		(info.Unacked+info.Notsent_bytes == 0 || time.Duration(info.Last_ack_recv)*time.Millisecond < within)
}

// tcpInfo returns nil unless c is an established TCP connection.
func tcpInfo(c net.Conn) *unix.TCPInfo {
	if simulated, ok := c.(interface{ TCPInfo() *unix.TCPInfo }); ok {
		return simulated.TCPInfo()
	}
	sc, ok := c.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil
	}
	var info *unix.TCPInfo
	var infoErr error
	err = raw.Control(func(fd uintptr) {
		info, infoErr = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	})
	if err != nil || infoErr != nil || info.State != unix.BPF_TCP_ESTABLISHED {
		return nil
	}
	return info
}
