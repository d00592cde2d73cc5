package engine

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"

	"github.com/meshswarm/meshswarm/engine/gvisor"
	"github.com/meshswarm/meshswarm/engine/landlock"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// Runtimes for machines that allow no namespaces. gVisor's kernel is a plain process of the account there.
const (
	// LandlockRuntime confines gVisor's processes with Landlock.
	LandlockRuntime = "gvisor-landlock"
	// UnconfinedRuntime is the same without Landlock. It is never a default.
	UnconfinedRuntime = "gvisor-unconfined"
)

// IsPlain reports whether a runtime is one of those that need no namespaces.
func IsPlain(runtime string) bool { return runtime == LandlockRuntime || runtime == UnconfinedRuntime }

// CheckPlain returns why this process could not start containers with a runtime that needs no namespaces.
func CheckPlain(runtime string) error {
	if err := gvisor.Check(); err != nil {
		return err
	}
	const inNamespace = false
	if err := gvisor.CheckPtrace(inNamespace); err != nil {
		return fmt.Errorf("gVisor cannot run: %w", err)
	}
	if err := landlock.Check(); err != nil && runtime != UnconfinedRuntime {
		return fmt.Errorf("%w: `--oci-runtime %s` does without, but then a task that breaks out of gVisor has the "+
			"whole account", err, UnconfinedRuntime)
	}
	return nil
}

// plain reports whether the engine's containers run without namespaces.
func (rt *runtimes) plain() bool { return IsPlain(rt.configured) }

// useNamespaces is the remedy that messages offer for features that need namespaces.
const useNamespaces = "use a node with another runtime; `meshswarm doctor` says how this one can get one"

// checkPlain refuses a container that needs namespaces.
func (l *launcher) checkPlain(c *ctr) error {
	if c.HostConfig.Runtime == BuiltinRuntime {
		return refuse("gVisor with namespaces (--runtime "+BuiltinRuntime+") on a node with "+l.runtimes.configured+
			", which isolates less", useNamespaces)
	}
	if !c.HostConfig.NetworkMode.IsContainer() {
		return nil
	}
	if c.Direct {
		return refuse("`network connect` of running containers with "+l.runtimes.configured,
			"stop the container, connect it, and start it again")
	}
	if other, err := l.table.find(c.HostConfig.NetworkMode.ConnectedContainer()); err == nil && !other.Direct {
		return refuse("network shared by containers (--network container:NAME) with "+l.runtimes.configured,
			"give both an attachable network of the swarm, or "+useNamespaces)
	}
	return nil
}

// withoutNamespaces adapts a shim's spec to a runtime without namespaces.
func (l *launcher) withoutNamespaces(c *ctr, s *shim.Spec) error {
	if err := l.checkPlain(c); err != nil { // it may be from before a change of the runtime
		return err
	}
	for name, value := range s.Sysctls {
		if _, asked := c.HostConfig.Sysctls[name]; asked && !holdsInGVisor(name, value) {
			// The node knows these words, and runs a service without the sysctl (agent/worker/executor).
			return fmt.Errorf("set the sysctl %s: no such file in gVisor's own network, which %s has", name,
				l.runtimes.configured)
		}
	}
	s.Network, s.Sysctls = false, nil
	s.Plain = &shim.Plain{Unconfined: l.runtimes.configured == UnconfinedRuntime, Sandbox: c.sandbox}
	if c.Direct {
		if s.Args[0] != copierCommand && s.Args[0] != seederCommand {
			s.Args = slices.Insert(s.Args, 1, sandbox.PairsArg)
		}
		for _, m := range c.Mounts {
			if m.RW {
				s.Plain.Write = append(s.Plain.Write, m.Source)
			} else {
				s.Plain.Read = append(s.Plain.Read, m.Source)
			}
		}
		return nil
	}
	box, err := l.table.networkOwner(c)
	if err != nil {
		return err
	}
	if runtime.NumCPU() <= 2 { // gVisor's threads would spin on the processors that carry the task's packets
		s.Runtime = append(s.Runtime, "--systrap-disable-fast-path")
	}
	// These replace earlier flags. With neither files nor a network of the machine, the sentry's filter allows it no
	// call that opens a file or a socket.
	s.Runtime = append(s.Runtime, "--directfs=false")
	if box.HostConfig.NetworkMode.IsHost() {
		s.Runtime = append(s.Runtime, "--net-raw=false")
		return nil
	}
	s.Runtime = append(s.Runtime, "--network=sandbox")
	if box.Direct {
		s.Plain.Sandbox, err = box.sandboxDir()
	}
	return err
}

// holdsInGVisor reports whether gVisor's own network stack already behaves as a sysctl asks. Its sysctls cannot be
// changed.
func holdsInGVisor(name, value string) bool {
	switch name {
	case "net.ipv4.ip_unprivileged_port_start":
		return value == "0"
	case "net.ipv4.ping_group_range": // all groups may
		return true
	case "net.ipv6.conf.all.disable_ipv6", "net.ipv6.conf.default.disable_ipv6": // only IPv6 networks give addresses
		return true
	case "net.ipv4.tcp_fwmark_accept", "net.ipv4.fwmark_reflect", "net.ipv6.fwmark_reflect": // no packet has a mark
		return true
	case "net.core.somaxconn":
		n, err := strconv.Atoi(value)
		return err == nil && n <= 1024
	}
	return false
}

// PlainLimits says what a runtime that needs no namespaces costs, in sentences without the last full stop.
func PlainLimits(runtime string) string {
	wall := "only Landlock and seccomp confine a task that breaks out of gVisor"
	if runtime == UnconfinedRuntime {
		wall = "a task that breaks out of gVisor has the whole account"
	}
	return "It is slower than the native runtime, and " + wall + ". Services that ask for gVisor's isolation do " +
		"not run here (docs/reference/rootless.md#without-namespaces)"
}
