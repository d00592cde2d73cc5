package sandbox

import (
	"net/netip"
	"strings"

	"golang.org/x/sys/unix"
)

// A container in one of the engine's networks has name servers that do not know the swarm's names. While sandboxes have
// joined it, its resolv.conf lists only their server, because musl asks all servers at once, and believes the first
// answer. Each of these sandboxes holds a shared lock on the file, and the last one restores it.
const (
	ownServer = "nameserver " + SecondDNSAddr + "\n"
	replaced  = "#meshswarm "
)

// takeResolvConf replaces the name servers in a file. It returns the file's descriptor, and the former servers.
func takeResolvConf(path string) (fd int, servers []netip.AddrPort, err error) {
	fd, err = unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, nil, err
	}
	if err := unix.Flock(fd, unix.LOCK_SH); err != nil {
		return 0, nil, err
	}
	err = rewrite(fd, ownServer, func(line string) string {
		f := strings.Fields(line)
		if len(f) < 2 || f[0] != "nameserver" {
			return line
		}
		// Other loopback addresses are the machine's own resolver, which the node asks anyway if servers is empty.
		if a, err := netip.ParseAddr(f[1]); err == nil && (!a.IsLoopback() || f[1] == DNSAddr) {
			servers = append(servers, netip.AddrPortFrom(a, dnsPort))
		}
		return replaced + line
	})
	return fd, servers, err
}

// restoreResolvConf undoes takeResolvConf, unless another sandbox needs the file.
func restoreResolvConf(fd int) {
	if fd != 0 && unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) == nil {
		_ = rewrite(fd, "", func(line string) string { return line }) // the container's next start fixes it, too
	}
}

// rewrite writes head, and then each original line as change returns it. The file is mounted, so it is not replaced.
func rewrite(fd int, head string, change func(line string) string) error {
	buf := make([]byte, maxSpecSize)
	n, err := unix.Pread(fd, buf, 0)
	if err != nil {
		return err
	}
	text, taken := strings.CutPrefix(string(buf[:n]), ownServer)
	if !taken && head == "" {
		return nil // nothing to undo: the container is restarting, and its engine rewrites the file
	}
	for line := range strings.Lines(text) {
		head += change(strings.TrimPrefix(line, replaced))
	}
	if _, err := unix.Pwrite(fd, []byte(head), 0); err != nil {
		return err
	}
	return unix.Ftruncate(fd, int64(len(head)))
}
