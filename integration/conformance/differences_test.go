package conformance

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// A difference is a way in which cases may end otherwise than on the kernel.
type difference struct {
	cases, paths []string
	outcomes     []outcome
	// sometimes says that the kernel's outcome occurs too, depending on timing or on the machine.
	sometimes bool
	// onlyIf, if set, says whether the difference applies to this machine.
	onlyIf func() bool
	// Exactly one of these gives the reason: why the difference is harmless, or why avoiding it needs privileges.
	harmless, needsPrivileges string
}

// Groups of paths.
var (
	ports = []string{meshNear, meshFar, meshIPv6, hostMode}
	sites = []string{siteNear, siteFar}
	// A node ends the connections of these paths, and continues them on its own sockets.
	proxied      = slices.Concat(ports, []string{egress}, sites)
	proxiedUDP   = slices.Concat(ports, []string{egress})
	betweenTasks = []string{taskNear, taskFar, vip}
)

// differences is the list that docs/reference/sockets.md shows.
var differences = []difference{
	{
		cases: []string{"The task writes to a closed peer", "The peer writes to a closed task"},
		paths: proxied, outcomes: []outcome{laterWrite}, sometimes: true,
		harmless: "The reset takes longer to come back, as on a network with more latency.",
	},
	{
		cases: []string{"An urgent byte from the task", "An urgent byte to the task"},
		paths: proxied, outcomes: []outcome{lost, inline},
		harmless: "All other data arrives. Many firewalls also drop the urgent flag, and RFC 6093 advises against it.",
	},
	{
		cases: []string{"The peer's keepalives to a dead task"},
		paths: proxied, outcomes: []outcome{silence},
		needsPrivileges: "The machine's kernel answers the peer's probes. The node's own probes find the dead task " +
			"after about 10 minutes. A task that exits closes its connections at once.",
	},
	{
		cases: []string{"`TCP_USER_TIMEOUT` with a dead peer"},
		paths: proxied, outcomes: []outcome{silence},
		needsPrivileges: "The node acknowledges the task's data, because it cannot forward the packets themselves. " +
			"Turn on keepalives too.",
	},
	{
		cases: []string{"`SO_LINGER` with a dead peer"},
		paths: proxied, outcomes: []outcome{returns},
		needsPrivileges: "The node acknowledges the task's data. Only an answer proves that the peer has received it.",
	},
	{
		cases: []string{"Nothing listens on a TCP port"},
		paths: ports, outcomes: []outcome{reset},
		needsPrivileges: "The machine's kernel completes the handshake before the node can ask the task.",
	},
	{
		cases: []string{"A client connects, sends and resets"},
		paths: []string{egress}, outcomes: []outcome{lost}, sometimes: true,
		harmless: "A reset may discard unread data on any network, and the server never sees a clean end.",
	},
	{
		cases: []string{"The backlog is full for 14 s"},
		paths: ports, outcomes: []outcome{someReset}, sometimes: true,
		harmless: "After 10 s in which no task accepts a client, the node resets it. The client sees the error, " +
			"and the task has received none of its data.",
	},
	{
		cases: []string{"The source of a TCP connection", "The source of a datagram"},
		paths: []string{meshIPv6}, outcomes: []outcome{standIn},
		harmless: "The task cannot answer the client's own address. It sees a " +
			"[reserved address](networks.md#client-addresses) for each client, which is in none of its subnets.",
	},
	{
		cases: []string{
			"The source of TCP over IPv6", "The source of UDP over IPv6",
			"The source of TCP from a task's subnet", "The source of UDP from a task's subnet",
		},
		paths: []string{meshNear, meshFar, hostMode}, outcomes: []outcome{standIn},
		harmless: "The same.",
	},
	{
		cases: []string{"The source of a TCP connection", "The source of a datagram"},
		paths: []string{egress}, outcomes: []outcome{otherPort}, sometimes: true,
		harmless: "Any NAT may change the port. A UDP socket has the same port for all destinations.",
	},
	{
		cases: []string{"The source of a TCP connection"},
		paths: []string{hostMode}, outcomes: []outcome{otherPort}, sometimes: true,
		harmless: "Any NAT may change the port. A [sysctl](networks.md#kernel-sockets) keeps it.",
	},
	{
		cases: []string{"The source of a TCP connection"},
		paths: sites, outcomes: []outcome{otherAddress},
		harmless: "As behind any reverse proxy, the client's address is in `X-Forwarded-For`.",
	},
	{
		cases: []string{"Nothing listens on a UDP port"},
		paths: ports, outcomes: []outcome{silence},
		needsPrivileges: "The node's own socket is open, and sending an ICMP error takes a raw socket.",
	},
	{
		cases: []string{"DSCP and ECN of a datagram from the task", "DSCP and ECN of a datagram to the task"},
		paths: proxiedUDP, outcomes: []outcome{cleared},
		harmless: "Many networks clear these bits. QUIC tests for that, and then works without ECN.",
	},
	{
		cases: []string{"A burst of 3,000 datagrams to the task"},
		paths: []string{meshNear, meshIPv6, hostMode, egress}, outcomes: []outcome{someLost}, sometimes: true,
		onlyIf:          socketBuffersAreSmall,
		needsPrivileges: "Only if [`net.core.rmem_max`](networks.md#udp) is below 4 MiB, which only root can change.",
	},
	{
		cases: []string{"A burst of 3,000 datagrams to the task"},
		paths: slices.Concat(betweenTasks, []string{meshFar}), outcomes: []outcome{someLost}, sometimes: true,
		harmless: "The burst waits in bounded queues until the nodes have processor time, as it would in a router.",
	},
	{
		cases: []string{"A burst of 3,000 datagrams from the task"},
		paths: slices.Concat(betweenTasks, proxiedUDP), outcomes: []outcome{someLost}, sometimes: true,
		harmless: "The same.",
	},
	{
		cases: []string{
			"The agent is killed while the task sends", "The agent is killed while the peer sends",
			"The agent is killed during an HTTP/1.0 response",
		},
		paths: []string{meshNear, meshIPv6, hostMode, egress, siteNear}, outcomes: []outcome{reset},
		needsPrivileges: "The node's own sockets end with its process. An upgrade keeps them open.",
	},
	{
		cases: []string{
			"The agent is killed while the task sends", "The agent is killed while the peer sends",
			"The agent is killed during an HTTP/1.0 response",
			"The other node's agent is killed while the task sends",
			"The other node's agent is killed while the peer sends",
		},
		paths: []string{meshFar, siteFar}, outcomes: []outcome{reset, lateReset},
		needsPrivileges: "The same. The surviving node resets an idle connection at its next keepalive probe, " +
			"which comes after 2 minutes.",
	},
}

// socketBuffersAreSmall reports whether the machine gives the nodes' sockets less room than they ask for.
var socketBuffersAreSmall = sync.OnceValue(func() bool {
	text, _ := os.ReadFile("/proc/sys/net/core/rmem_max") // older kernels hide it in a network namespace
	limit, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return limit < 4<<20
})

// listedFor returns the difference of a case on a path, or nil.
func listedFor(c *socketCase, p *path) *difference {
	for i, d := range differences {
		matches := slices.Contains(d.cases, c.name) && slices.Contains(d.paths, p.name)
		if matches && (d.onlyIf == nil || d.onlyIf()) {
			return &differences[i]
		}
	}
	return nil
}
