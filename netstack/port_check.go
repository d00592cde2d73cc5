package netstack

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sort"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// takenFor is how long a port that PortFree has found in use is checked again, and reported while it is in use.
const takenFor = 10 * time.Minute

// takenPort is a port that PortFree has found in use, at which addresses, and until when it is checked.
type takenPort struct {
	at    []netip.Addr
	until time.Time
}

// PortFree returns nil if this node can publish a port ("tcp" or "udp") at one of the addresses (Port.At), or does so
// already. The error says which process has the port, or what the user can do. The port is then also reported to
// Config.PortsChanged while the error persists, for ten minutes at most.
func (n *Netstack) PortFree(protocol string, port uint16, at []netip.Addr) error {
	if r := n.proxy.live.Load(); r != nil {
		return r.publish.checkPort(portKey{protocol, port}, at)
	}
	return nil
}

func (p *publisher) checkPort(key portKey, at []netip.Addr) error {
	p.mu.Lock()
	if port := p.ports[key]; port != nil && len(port.open) > 0 {
		p.mu.Unlock()
		return nil
	}
	err := p.tryPort(key, at)
	if err != nil {
		p.taken[key] = takenPort{at, time.Now().Add(takenFor)}
	}
	p.mu.Unlock()
	if err != nil {
		p.openAll() // which reports it
	}
	return err
}

// tryPort opens a port and closes it again. The host need not have all of several addresses. The caller holds mu, so
// that none of the node's own listeners opens the port meanwhile.
func (p *publisher) tryPort(key portKey, at []netip.Addr) error {
	var missing error
	found := false
	for _, a := range p.addrsOf(at) {
		err := p.mayListen(a)
		if err == nil {
			err = tryPortAt(key, a)
		}
		switch {
		case err == nil:
			found = true
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			missing = explainListen(key, a, err)
		default:
			return explainListen(key, a, err)
		}
	}
	if found {
		return nil
	}
	return missing
}

func tryPortAt(key portKey, at netip.Addr) error {
	var c io.Closer
	var err error
	if addr := publishAddr(at, key.port); key.protocol == "udp" {
		c, err = net.ListenPacket("udp", addr)
	} else {
		c, err = net.Listen("tcp", addr)
	}
	if err != nil {
		return err
	}
	return c.Close()
}

// stillTaken checks the ports that PortFree has found in use. It adds those that are still in use to failed, and
// forgets the others. The caller holds mu.
func (p *publisher) stillTaken(failed map[string]string) {
	for key, port := range p.taken {
		if p.ports[key] == nil && time.Now().Before(port.until) {
			if err := p.tryPort(key, port.at); err != nil {
				failed[key.String()] = err.Error()
				continue
			}
		}
		delete(p.taken, key)
	}
}

// addrsOf returns the addresses at which a port listens: own, which is its Port.At, or else Config.PublishAddr.
func (p *publisher) addrsOf(own []netip.Addr) []netip.Addr {
	if len(own) > 0 {
		return own
	}
	return []netip.Addr{p.run.proxy.cfg.PublishAddr}
}

// mayListen returns an error if ports must not be opened at an address. If the node was given an address to publish at,
// it uses only that and loopback addresses, which cannot be reached from other machines. Several nodes on one machine
// have one such address each.
func (p *publisher) mayListen(at netip.Addr) error {
	only := p.run.proxy.cfg.PublishAddr
	if isWildcard(only) || at == only {
		return nil
	}
	if at.IsLoopback() && !only.IsLoopback() {
		return nil
	}
	return syscall.EADDRNOTAVAIL // as if the host did not have it
}

// isWildcard reports whether a stands for all addresses of the host, as the zero Addr does.
func isWildcard(a netip.Addr) bool { return !a.IsValid() || a.IsUnspecified() }

// publishAddr returns the address for Listen; the zero Addr is all addresses.
func publishAddr(at netip.Addr, port uint16) string {
	if !isWildcard(at) {
		return netip.AddrPortFrom(at, port).String()
	}
	return ":" + strconv.Itoa(int(port))
}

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

// socketOf finds the inode and the owner of the socket that occupies an address and port (proc_net_tcp in the kernel's
// documentation).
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

// clash reports whether sockets with the same port at a and b would conflict; the zero Addr is all addresses.
func clash(a, b netip.Addr) bool {
	return isWildcard(a) || isWildcard(b) || a == b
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
