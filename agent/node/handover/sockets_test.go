package handover

import (
	"net"
	"slices"
	"strconv"
	"syscall"
	"testing"
)

// A range of ports that takes most descriptors does not make an upgrade fail.
func TestKeepLeavesOutOptionalSockets(t *testing.T) {
	const ports, free = 100, 40
	var s Sockets
	defer s.Release()
	listen := func(addr string) {
		open := func() (net.PacketConn, error) { return net.ListenPacket("udp", "127.0.0.1:0") }
		c, err := s.ListenPacket("udp", addr, open)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
	}
	for port := 1; port <= ports; port++ {
		addr := ":" + strconv.Itoa(port)
		s.MarkOptional("udp", addr)
		listen(addr)
	}
	listen(":51820")
	var was syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was); err != nil {
		t.Fatal(err)
	}
	lower := syscall.Rlimit{Cur: was.Cur - uint64(freeFiles()-free), Max: was.Max}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &lower); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was) }()
	for range 2 {
		if err := s.Keep(); err != nil {
			t.Fatal(err)
		}
	}
	names, _ := s.Kept()
	wanted := slices.Contains(names, "udp :1") && slices.Contains(names, "udp :51820")
	if !wanted || len(names) < free/4 || len(names) > free*3/4 {
		t.Errorf("kept are %v", names)
	}
}
