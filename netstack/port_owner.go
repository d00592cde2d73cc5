package netstack

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
)

// maxProcessScan limits the processes that are searched for the owner of a port.
const maxProcessScan = 4096

// portOwner returns the process that has a port ("nginx (pid 812)"), or its user if this process may not see it, or ""
// if it is unknown.
func portOwner(key portKey, at netip.Addr) string {
	inode, uid, ok := socketOf(key, at)
	if !ok {
		return ""
	}
	procs, err := procfs.AllProcs()
	if err != nil {
		return ""
	}
	sort.Sort(procs)
	for _, p := range procs[:min(len(procs), maxProcessScan)] {
		if open, _ := p.FileDescriptorTargets(); slices.Contains(open, "socket:["+inode+"]") {
			name, _ := p.Comm()
			return fmt.Sprintf("%s (pid %d)", name, p.PID)
		}
	}
	return "a process of uid " + uid
}

// socketOf finds the inode and the user of the socket that prevents one at the address and port (proc_net_tcp in the
// kernel's documentation).
func socketOf(key portKey, at netip.Addr) (inode, uid string, ok bool) {
	const tcpListen, udpUnconnected = "0A", "07"
	state := tcpListen
	if key.protocol == "udp" {
		state = udpUnconnected
	}
	for _, file := range []string{key.protocol, key.protocol + "6"} {
		table, err := os.Open("/proc/thread-self/net/" + file)
		if err != nil {
			continue
		}
		defer table.Close()
		for lines := bufio.NewScanner(io.LimitReader(table, 4<<20)); lines.Scan(); {
			f := strings.Fields(lines.Text())
			if len(f) < 10 || f[3] != state {
				continue
			}
			if a, err := procAddr(f[1]); err == nil && a.Port() == key.port && clash(a.Addr(), at) {
				return f[9], f[7], true
			}
		}
	}
	return "", "", false
}

// clash reports whether there cannot be sockets at both addresses; the zero Addr is all addresses.
func clash(a, b netip.Addr) bool {
	return !a.IsValid() || !b.IsValid() || a.IsUnspecified() || b.IsUnspecified() || a == b
}

// procAddr parses an address of /proc/net: the IP address in hex, as words in the machine's byte order, and the port.
func procAddr(s string) (netip.AddrPort, error) {
	host, port, _ := strings.Cut(s, ":")
	p, err := strconv.ParseUint(port, 16, 16)
	if err != nil {
		return netip.AddrPort{}, err
	}
	b, err := hex.DecodeString(host)
	if err != nil {
		return netip.AddrPort{}, err
	}
	for w := b; len(w) >= 4; w = w[4:] {
		binary.BigEndian.PutUint32(w, binary.NativeEndian.Uint32(w))
	}
	a, _ := netip.AddrFromSlice(b)
	return netip.AddrPortFrom(a.Unmap(), uint16(p)), nil
}
