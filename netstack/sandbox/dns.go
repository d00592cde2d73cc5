package sandbox

import (
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// DNSAddr is the address of a task's DNS server, as in Docker.
const DNSAddr = "127.0.0.11"

// SecondDNSAddr replaces DNSAddr in a namespace where the engine's own DNS server may have taken that address.
const SecondDNSAddr = "127.0.0.12"

const (
	dnsPort    = 53
	dnsBacklog = 128
)

// openDNS opens the UDP and the TCP socket at port 53 of addr. With SO_REUSEADDR and SO_REUSEPORT, the task can have a
// DNS server of its own at 0.0.0.0:53, if that sets them, too.
func openDNS(addr string) (udp, tcp int, err error) {
	udp, err = openDNSSocket(addr, unix.SOCK_DGRAM)
	if err != nil {
		return -1, -1, fmt.Errorf("open UDP %s:%d: %w", addr, dnsPort, err)
	}
	tcp, err = openDNSSocket(addr, unix.SOCK_STREAM)
	if err == nil {
		err = unix.Listen(tcp, dnsBacklog)
	}
	if err != nil {
		return -1, -1, fmt.Errorf("open TCP %s:%d: %w", addr, dnsPort, err)
	}
	return udp, tcp, nil
}

func openDNSSocket(addr string, kind int) (int, error) {
	fd, err := unix.Socket(unix.AF_INET, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	for _, opt := range []int{unix.SO_REUSEADDR, unix.SO_REUSEPORT} {
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, opt, 1); err != nil {
			return -1, err
		}
	}
	return fd, unix.Bind(fd, &unix.SockaddrInet4{Port: dnsPort, Addr: netip.MustParseAddr(addr).As4()})
}
