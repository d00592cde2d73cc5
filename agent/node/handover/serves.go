package handover

import (
	"net"
	"net/netip"
	"strconv"
)

// Serves reports whether one of the sockets is open at an address of this machine. network is tcp or udp.
func (s *Sockets) Serves(network string, to netip.AddrPort) bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	port := strconv.Itoa(int(to.Port()))
	for _, host := range []string{"", "0.0.0.0", "::", to.Addr().String()} {
		if s.isOpenLocked(socketName(network, net.JoinHostPort(host, port))) {
			return true
		}
	}
	return false
}

func (s *Sockets) isOpenLocked(name string) bool {
	if _, kept := s.kept[name]; kept {
		return true
	}

	socket := s.opened[name]
	if socket == nil {
		return false
	}
	raw, err := socket.SyscallConn()
	return err == nil && raw.Control(func(uintptr) {}) == nil // it fails once the owner has closed the socket
}
