package executor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/system"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// The files in the sandbox's directory from which a task's programs learn names. The engine writes none for a container
// without a network.
const (
	hostsFile    = "hosts"
	hostnameFile = "hostname"
	resolvFile   = "resolv.conf"
	// hostGateway stands for the machine's address in a service's extra hosts (docker run --add-host).
	hostGateway = "host-gateway"
	// HostResolvFile has the machine's search domains. Tasks use them if their service has none.
	HostResolvFile = "/etc/resolv.conf"
)

// etcMounts returns the mounts for the task's /etc/hosts, /etc/hostname and /etc/resolv.conf, except where the service
// mounts something else: a volume, a secret or a config.
func (sb *taskSandbox) etcMounts(spec *swarm.ContainerSpec, content []mount.Mount) (mounts []mount.Mount) {
	own := slices.Concat(spec.Mounts, content)
	for _, m := range []mount.Mount{
		{Source: hostsFile, Target: "/etc/hosts"},
		{Source: hostnameFile, Target: "/etc/hostname"},
		{Source: resolvFile, Target: "/etc/resolv.conf"},
	} {
		if slices.ContainsFunc(own, func(o mount.Mount) bool { return filepath.Clean(o.Target) == m.Target }) {
			continue
		}
		m.Type = mount.TypeBind
		m.Source = filepath.Join(sb.dirs.of(sb.id), m.Source)
		m.ReadOnly = spec.ReadOnly
		mounts = append(mounts, m)
	}
	return mounts
}

// mountEtcFiles adds the mounts to a container. With SELinux the files must be labelled for containers, which only the
// older form of a mount can request.
func mountEtcFiles(h *container.HostConfig, mounts []mount.Mount, info system.Info) {
	if !selinux(info) {
		h.Mounts = append(mounts, h.Mounts...)
		return
	}
	for _, m := range mounts {
		mode := "z"
		if m.ReadOnly {
			mode = "ro,z"
		}
		h.Binds = append(h.Binds, m.Source+":"+m.Target+":"+mode)
	}
}

func selinux(info system.Info) bool { return hasSecurityOption(info, "selinux") }

// hasSecurityOption reports whether an engine has a security option. Older engines have them without "name=".
func hasSecurityOption(info system.Info, name string) bool {
	return slices.ContainsFunc(info.SecurityOptions, func(o string) bool {
		return o == name || strings.HasPrefix(o, "name="+name)
	})
}

// writeEtcFiles writes the task's hosts, hostname and resolv.conf files to a directory.
func (sb *taskSandbox) writeEtcFiles(ctx context.Context, spec *swarm.ContainerSpec, dir string) error {
	hosts, err := sb.hosts(ctx, spec)
	if err != nil {
		return err
	}
	search := SearchDomains(HostResolvFile)
	for name, text := range map[string]string{
		hostsFile:    hosts,
		hostnameFile: sb.hostname(spec) + "\n",
		resolvFile:   resolvConf(sb.nameServers(spec.DNSConfig), search, sb.alone()),
	} {
		path := filepath.Join(dir, name)
		// All users in the task may read it, whatever the umask of this process is.
		if err := errors.Join(os.WriteFile(path, []byte(text), 0o644), os.Chmod(path, 0o644)); err != nil {
			return fmt.Errorf("write the task's %s: %w", name, err)
		}
	}
	return nil
}

// hosts returns the task's hosts(5) file: Docker's entries, the service's extra hosts, and the task's own name.
func (sb *taskSandbox) hosts(ctx context.Context, spec *swarm.ContainerSpec) (string, error) {
	var b strings.Builder
	b.WriteString("127.0.0.1\tlocalhost\n")
	hasIPv6 := false
	for _, a := range sb.task.Task.Networks {
		for _, p := range a.Addresses {
			hasIPv6 = hasIPv6 || p.Addr().Is6()
		}
	}
	devices, err := sb.devices()
	if err != nil {
		return "", err
	}
	if hasIPv6 {
		b.WriteString("::1\tlocalhost ip6-localhost ip6-loopback\nfe00::0\tip6-localnet\n" +
			"ff00::0\tip6-mcastprefix\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n")
	}
	for _, line := range spec.Hosts {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		if fields[0] == hostGateway {
			if fields[0], err = sb.network.hostGateway(ctx); err != nil {
				return "", fmt.Errorf("extra host %s: %w", fields[1], err)
			}
		}
		for _, name := range fields[1:] {
			fmt.Fprintf(&b, "%s\t%s\n", fields[0], name)
		}
	}
	if len(devices) > 0 {
		fmt.Fprintf(&b, "%s\t%s\n", devices[0].Addrs[0].Addr(), sb.hostname(spec))
	}
	return b.String(), nil
}

// resolvConf returns the task's resolv.conf(5): the node's own name server, and the service's options. A service
// without search domains gets the machine's, which are in search; "." means none. If alone is set, the task needs no
// service discovery, and uses the service's name servers directly.
func resolvConf(d *swarm.DNSConfig, search []string, alone bool) string {
	servers, options := []string{sandbox.DNSAddr}, []string{"ndots:0"}
	if d != nil {
		if alone && len(d.Nameservers) > 0 {
			servers, options = d.Nameservers, nil
		}
		if len(d.Search) > 0 {
			search = d.Search
		}
		if len(d.Options) > 0 {
			ndots := slices.ContainsFunc(d.Options, func(o string) bool { return strings.HasPrefix(o, "ndots:") })
			if ndots {
				options = nil
			}
			options = append(options, d.Options...)
		}
	}
	var b strings.Builder
	b.WriteString(SearchLine(search))
	for _, s := range servers {
		fmt.Fprintf(&b, "nameserver %s\n", s)
	}
	if len(options) > 0 {
		fmt.Fprintf(&b, "options %s\n", strings.Join(options, " "))
	}
	return b.String()
}

// SearchLine returns the line with which a task's resolv.conf begins, or "" if it has no search domains.
func SearchLine(domains []string) string {
	if len(domains) == 0 || slices.Equal(domains, []string{"."}) {
		return ""
	}
	return "search " + strings.Join(domains, " ") + "\n"
}

// nameServers returns a service's DNS settings for resolvConf. With an egress list, the node has to see the answers, so
// it stands in for all name servers that are not in the task itself.
func (sb *taskSandbox) nameServers(d *swarm.DNSConfig) *swarm.DNSConfig {
	if d == nil || egress.In(sb.task.ServiceLabels) == nil {
		return d
	}
	through := *d
	through.Nameservers = slices.Clone(d.Nameservers)
	for i, server := range through.Nameservers {
		if a, _ := netip.ParseAddr(server); !a.IsLoopback() {
			through.Nameservers[i] = sandbox.DNSAddr
		}
	}
	return &through
}

// alone reports whether the task is in no network except ingress, and so cannot look up other tasks by name.
func (sb *taskSandbox) alone() bool {
	return !slices.ContainsFunc(sb.task.Task.Networks, func(a state.Attachment) bool {
		n, ok := sb.network.find(a.NetworkID)
		return !ok || !n.Ingress
	})
}

// SearchDomains returns the search domains of a resolv.conf: those of the last line that has some.
func SearchDomains(path string) (search []string) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 1 && (f[0] == "search" || f[0] == "domain") {
			search = f[1:]
		}
	}
	return search
}
