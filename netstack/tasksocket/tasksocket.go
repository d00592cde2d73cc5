//go:build linux

// Package tasksocket lets a node reach a task through a kernel socket in the task's network namespace, from any source
// address. It defines what the engine, the sandbox and the node must agree on.
//
// The node's socket is transparent, so it can bind an address that the namespace does not have, and it has a mark. The
// task's end of the connection inherits that mark, and a rule routes all marked packets to the loopback device. So only
// the answers of this connection stay inside. Everything else that the task sends to the same address takes its link.
package tasksocket

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// A sandbox keeps running when its node is upgraded, so these values must never change.
const (
	mark = 0x6d73
	// The table and the rule come before those of the task's devices.
	table, priority = 99, 999
	// Loopback is the index of the device to which the node's sockets are bound.
	Loopback = 1
)

// Support says whether a task can be reached this way, or why not. It is decided when the task's sandbox starts, except
// for NotPermitted. The values are sent by sandboxes, and are labels of a metric.
type Support string

// The values of Support.
const (
	Available Support = "available"
	// NetAdmin: the task may change its routes, and its firewall would see clients arrive on the loopback device.
	NetAdmin Support = "net_admin"
	// Standalone: the container is not a service's, and the engine may manage its namespace, too.
	Standalone Support = "standalone"
	// NoNamespace: the task brings its own kernel.
	NoNamespace Support = "no_namespace"
	// NoSysctls: the kernel lacks one of the Sysctls, or the service has turned it off.
	NoSysctls Support = "no_sysctls"
	// NoRules: the kernel has no policy routing.
	NoRules Support = "no_rules"
	// NotPermitted: the node's account does not own the namespace, as with root's Docker.
	NotPermitted Support = "not_permitted"
)

// Source is where a node gets the sockets of one task.
type Source struct {
	Support Support
	// Open returns some unconnected, non-blocking TCP sockets of a family, such as unix.AF_INET. The caller owns them.
	Open func(ctx context.Context, family int) ([]int, error)
}

// Sysctls returns the sysctls that must be 1 in the task's namespace. They affect only packets with a mark: accepted
// connections inherit the mark, and so do the resets that refuse a connection.
func Sysctls(ipv6 bool) []string {
	names := []string{"net.ipv4.tcp_fwmark_accept", "net.ipv4.fwmark_reflect"}
	if ipv6 {
		names = append(names, "net.ipv6.fwmark_reflect")
	}
	return names
}

// SysctlPath returns the file of a sysctl.
func SysctlPath(name string) string { return "/proc/sys/" + strings.ReplaceAll(name, ".", "/") }

// SetUp prepares the namespace of the calling thread, which needs CAP_NET_ADMIN. The error explains a result other
// than Available.
func SetUp(ipv6 bool) (Support, error) {
	for _, name := range Sysctls(ipv6) {
		if value, _ := os.ReadFile(SysctlPath(name)); strings.TrimSpace(string(value)) != "1" {
			return NoSysctls, fmt.Errorf("the sysctl %s is not 1", name)
		}
	}
	err := routeMarked(netlink.FAMILY_V4, net.IPv4len)
	if err == nil && ipv6 {
		err = routeMarked(netlink.FAMILY_V6, net.IPv6len)
	}
	if err != nil {
		return NoRules, err
	}
	return Available, nil
}

// routeMarked routes all marked packets of an address family to the loopback device. That route is never congested, so
// it uses Reno, which does not spend time on pacing as BBR does.
func routeMarked(family, addrLen int) error {
	rule := netlink.NewRule()
	rule.Family = family
	rule.Mark = mark
	rule.Table = table
	rule.Priority = priority
	if err := netlink.RuleAdd(rule); err != nil {
		return fmt.Errorf("add the rule for marked packets: %w", err)
	}
	route := &netlink.Route{
		LinkIndex: Loopback, Table: table, Type: unix.RTN_LOCAL, Scope: netlink.SCOPE_HOST, Congctl: "reno",
		Dst: &net.IPNet{IP: make(net.IP, addrLen), Mask: net.CIDRMask(0, 8*addrLen)},
	}
	if err := netlink.RouteReplace(route); err != nil {
		return fmt.Errorf("add the route for marked packets: %w", err)
	}
	return nil
}

// Permitted reports whether this process may Prepare sockets of the namespace that a socket is in. It changes nothing,
// unless that socket has a mark.
func Permitted(socket int) bool {
	return unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_MARK, 0) == nil
}

// Prepare lets a socket of a Source bind any address, and keeps its connection inside the namespace. That needs
// CAP_NET_ADMIN there, which the owner of the user namespace has.
//
// The socket is bound to the loopback device. That distinguishes it from the task's own sockets, and lets the kernel
// reuse its port after a second instead of a minute (net.ipv4.tcp_tw_reuse). The kernel chooses the port only when the
// socket connects, because a bound port would be unavailable to the task's own connections.
func Prepare(socket, family int) error {
	level, transparent := unix.SOL_IP, unix.IP_TRANSPARENT
	if family == unix.AF_INET6 {
		level, transparent = unix.SOL_IPV6, unix.IPV6_TRANSPARENT
	}
	return os.NewSyscallError("setsockopt", errors.Join(
		unix.SetsockoptInt(socket, level, transparent, 1),
		unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_MARK, mark),
		unix.BindToDevice(socket, "lo"),
		unix.SetsockoptInt(socket, unix.SOL_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1),
	))
}
