package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/meshswarm/meshswarm/state/egress"
)

// etcMounts writes a container's /etc/hosts, /etc/hostname and /etc/resolv.conf, and returns their mounts. It skips a
// file that the container mounts itself. As in Docker, a container in another one's network uses that container's
// names.
func (l *launcher) etcMounts(c *ctr) (mounts []specs.Mount, err error) {
	owner, err := l.table.networkOwner(c)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(c.dir, "etc")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	machine := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			l.log.Warn("read the machine's names for a container", "container", c.Name, "err", err)
		}
		if len(text) > 0 && text[len(text)-1] != '\n' {
			text = append(text, '\n')
		}
		return string(text)
	}
	for name, text := range map[string]string{
		"hosts":       hosts(owner.HostConfig, machine),
		"hostname":    l.table.hostname(c) + "\n",
		"resolv.conf": resolvConf(owner.HostConfig, machine),
	} {
		target := "/etc/" + name
		if slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Destination == target }) {
			continue
		}
		source := filepath.Join(dir, name)
		// All users of the container may read it, whatever the umask of this process is.
		if err := errors.Join(os.WriteFile(source, []byte(text), 0o644), os.Chmod(source, 0o644)); err != nil {
			return nil, err
		}
		mounts = append(mounts, bindMount(source, target))
	}
	return mounts, nil
}

// networkOwner follows `--network container:NAME` from c to the container that has its own network or the machine's.
// That is c itself if it joins no other container.
func (t *containerTable) networkOwner(c *ctr) (owner *ctr, err error) {
	for seen := map[*ctr]bool{}; err == nil && c.HostConfig.NetworkMode.IsContainer(); {
		if seen[c] {
			return nil, fmt.Errorf("container %s would have to join its own network", c.ID)
		}
		seen[c] = true
		c, err = t.find(c.HostConfig.NetworkMode.ConnectedContainer())
	}
	return c, err
}

// hosts returns the content of /etc/hosts. A container in the machine's network starts from the machine's file, which
// the function machine reads.
func hosts(h *container.HostConfig, machine func(path string) string) string {
	text := "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n"
	if h.NetworkMode.IsHost() {
		text = machine("/etc/hosts")
	}
	for _, extra := range h.ExtraHosts {
		name, addr, _ := strings.Cut(extra, ":")
		if addr == egress.HostGateway {
			addr = machineAddress()
		}
		text += addr + "\t" + name + "\n"
	}
	return text
}

// machineAddress returns an address at which containers reach this machine, preferably of IPv4. A machine that has none
// gets the unspecified address, which leads nowhere.
func machineAddress() string {
	addrs, _ := net.InterfaceAddrs() // without them there is none
	best := netip.IPv6Unspecified()
	for _, a := range addrs {
		p, err := netip.ParsePrefix(a.String())
		if err != nil || !p.Addr().IsGlobalUnicast() {
			continue
		}
		if best.IsUnspecified() || (best.Is6() && p.Addr().Is4()) {
			best = p.Addr()
		}
	}
	return best.String()
}

// resolvConf returns the machine's resolv.conf(5), with the settings that the container specifies replaced.
func resolvConf(h *container.HostConfig, machine func(path string) string) string {
	var b strings.Builder
	own := map[string]bool{
		"nameserver": len(h.DNS) > 0, "options": len(h.DNSOptions) > 0,
		"search": len(h.DNSSearch) > 0, "domain": len(h.DNSSearch) > 0,
	}
	for line := range strings.Lines(machine("/etc/resolv.conf")) {
		if f := strings.Fields(line); len(f) > 0 && !own[f[0]] {
			b.WriteString(line)
		}
	}
	for _, server := range h.DNS {
		fmt.Fprintf(&b, "nameserver %s\n", server)
	}
	if search := strings.Join(h.DNSSearch, " "); search != "" && search != "." {
		fmt.Fprintf(&b, "search %s\n", search)
	}
	if len(h.DNSOptions) > 0 {
		fmt.Fprintf(&b, "options %s\n", strings.Join(h.DNSOptions, " "))
	}
	return b.String()
}

// checkHosts returns an error for an extra host without a name or an address.
func checkHosts(extra []string) error {
	for _, h := range extra {
		if name, addr, _ := strings.Cut(h, ":"); name == "" || addr == "" {
			return fmt.Errorf("invalid extra host %q: it has the form NAME:ADDRESS", h)
		}
	}
	return nil
}
