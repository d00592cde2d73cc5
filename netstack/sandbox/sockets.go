package sandbox

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

// socketTables returns the files that list the namespace's TCP sockets, or none if it has none, as before a task's
// start. For each file the kernel searches the table of the whole machine, for milliseconds.
func socketTables() []string {
	const dir = "/proc/thread-self/net/"
	v4, _ := os.ReadFile(dir + "sockstat")
	v6, err := os.ReadFile(dir + "sockstat6")
	noIPv4 := strings.Contains(string(v4), "TCP: inuse 0 ") && strings.Contains(string(v4), " tw 0 ")
	noIPv6 := os.IsNotExist(err) || strings.Contains(string(v6), "TCP6: inuse 0\n")
	if noIPv4 && noIPv6 {
		return nil
	}
	return []string{dir + "tcp", dir + "tcp6"}
}

// kernelSockets yields the namespace's TCP connections.
func kernelSockets(yield func(Socket) bool) {
	for _, name := range socketTables() {
		f, err := os.Open(name)
		if err != nil {
			continue // no IPv6 in this kernel
		}
		defer f.Close()
		for lines := bufio.NewScanner(f); lines.Scan(); {
			if s, ok := parseSocket(lines.Text()); ok && !yield(s) {
				return
			}
		}
	}
}

// addListener adds an address to all, unless it is a duplicate or the sandbox's DNS socket, or all has maxListeners
// entries.
func addListener(all []netip.AddrPort, at netip.AddrPort) []netip.AddrPort {
	if at.String() != DNSAddr+":53" && len(all) < maxListeners && !slices.Contains(all, at) {
		return append(all, at)
	}
	return all
}

// listeners returns where the task listens for TCP, at most maxListeners addresses. It falls back from sock_diag to
// /proc, because gVisor lists them only there.
func listeners() (all []netip.AddrPort) {
	add := func(at netip.AddrPort) { all = addListener(all, at) }
	if diagAll(1<<stateListen, func(s diagSocket) { add(s.local) }) == nil {
		return all
	}
	for _, name := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, _ := os.ReadFile(name) // there may be no IPv6
		for line := range strings.Lines(string(table)) {
			if at, ok := parseListener(line); ok {
				add(at)
			}
		}
	}
	return all
}

// parseListener is parseSocket for a socket that listens.
func parseListener(line string) (netip.AddrPort, bool) {
	if fields := strings.Fields(line); len(fields) >= 4 && fields[3] == "0A" {
		return parseProcAddr(fields[1])
	}
	return netip.AddrPort{}, false
}

// parseSocket parses a line of /proc/net/tcp or tcp6 (Documentation/networking/proc_net_tcp.rst). ok is true for
// connections that have completed the handshake, are open in at least one direction, and do not stay inside the
// namespace.
func parseSocket(line string) (Socket, bool) {
	fields := strings.Fields(line)
	if len(fields) < 4 {
		return Socket{}, false
	}
	switch fields[3] {
	case "01", "04", "05", "08": // ESTABLISHED, FIN_WAIT1, FIN_WAIT2, CLOSE_WAIT
	default:
		return Socket{}, false
	}
	local, ok1 := parseProcAddr(fields[1])
	remote, ok2 := parseProcAddr(fields[2])
	if !ok1 || !ok2 || local.Addr().IsLoopback() {
		return Socket{}, false
	}
	return Socket{Local: local, Remote: remote}, true
}

// parseProcAddr parses "0100007F:0035": 32-bit words in the machine's byte order, and a hexadecimal port. IPv4-mapped
// addresses are returned as IPv4.
func parseProcAddr(s string) (netip.AddrPort, bool) {
	host, portText, ok := strings.Cut(s, ":")
	if !ok || (len(host) != 8 && len(host) != 32) {
		return netip.AddrPort{}, false
	}
	raw, err := hex.DecodeString(host)
	if err != nil {
		return netip.AddrPort{}, false
	}
	port, err := strconv.ParseUint(portText, 16, 16)
	if err != nil {
		return netip.AddrPort{}, false
	}
	for i := 0; i < len(raw); i += 4 {
		binary.NativeEndian.PutUint32(raw[i:], binary.BigEndian.Uint32(raw[i:]))
	}
	addr, ok := netip.AddrFromSlice(raw)
	return netip.AddrPortFrom(addr.Unmap(), uint16(port)), ok
}
