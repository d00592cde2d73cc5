package conformance

import "slices"

// A socketCase is something that programs do with sockets. "The peer" is the other end of the task's socket.
type socketCase struct {
	name string
	// kernel is the outcome behind the kernel's NAT.
	kernel outcome
	run    func(*trial) outcome
	// on selects the paths; nil stands for all.
	on    func(*path) bool
	phase phase
	// long keeps the case out of the short form.
	long bool
}

// A phase is a group of cases that do not disturb each other.
type phase int

const (
	together       phase = iota // all cases and paths at once
	inTurn                      // one at a time, because they fill queues or tables
	entryNodeDies               // all at once, while the agent of the entry node is killed
	remoteNodeDies              // the same for the other node
)

func exceptSites(p *path) bool { return !p.site }

func isPort(p *path) bool { return slices.Contains(ports, p.name) }

func isIPv4Port(p *path) bool { return isPort(p) && p.name != meshIPv6 }

var cases = []socketCase{
	{name: "The task closes its half", kernel: works, run: fromTask(halfClose)},
	{name: "The peer closes its half", kernel: works, run: fromPeer(halfClose)},
	{name: "The task reads slowly", kernel: works, run: fromPeer(slowReader), long: true},
	{name: "The peer reads slowly", kernel: works, run: fromTask(slowReader), long: true},
	{name: "The task resets", kernel: reset, run: fromTask(abort)},
	{name: "The peer resets", kernel: reset, run: fromPeer(abort)},
	{name: "The task closes with unread data", kernel: reset, run: fromTask(closeUnread)},
	{name: "The peer closes with unread data", kernel: reset, run: fromPeer(closeUnread)},
	{name: "The task writes to a closed peer", kernel: secondWrite, run: fromTask(writeToClosed)},
	{name: "The peer writes to a closed task", kernel: secondWrite, run: fromPeer(writeToClosed)},
	{name: "An urgent byte from the task", kernel: signalled, run: fromTask(urgentByte)},
	{name: "An urgent byte to the task", kernel: signalled, run: fromPeer(urgentByte)},

	{name: "Keepalives to an idle peer", kernel: works, run: fromTask(keepalivesToIdle)},
	{name: "Keepalives to a dead peer", kernel: fails, run: fromTask(keepalivesToDead)},
	{name: "Keepalives after a request to a dead peer", kernel: fails, run: fromTask(keepalivesAfterRequest)},
	{name: "Keepalives to a peer that died half-closed", kernel: fails, run: fromTask(keepalivesAfterHalfClose)},
	{name: "The peer's keepalives to a dead task", kernel: fails, run: fromTask(keepalivesToDeadTask)},
	{name: "`TCP_USER_TIMEOUT` with a dead peer", kernel: timeout, run: fromTask(userTimeout)},
	{name: "`SO_LINGER` with a dead peer", kernel: waits, run: fromTask(linger)},

	{name: "Nothing listens on a TCP port", kernel: refused, run: noListener, on: exceptSites},
	{name: "A client connects, sends and resets", kernel: arrives, run: sendAndReset, on: exceptSites},
	{name: "The backlog is full for 14 s", kernel: allServed, run: fullBacklog, on: exceptSites, long: true},
	{name: "The source of a TCP connection", kernel: kept, run: streamSource},
	{name: "The source of TCP over IPv6", kernel: kept, run: through(entryIPv6, streamSource), on: isIPv4Port},
	{
		name: "The source of TCP from a task's subnet", kernel: kept, run: through(entryForOverlap, streamSource),
		on: isIPv4Port,
	},

	{name: "Nothing listens on a UDP port", kernel: refused, run: noReceiver, on: exceptSites},
	{name: "The source of a datagram", kernel: kept, run: datagramSource, on: exceptSites},
	{name: "The source of UDP over IPv6", kernel: kept, run: through(entryIPv6, datagramSource), on: isIPv4Port},
	{
		name: "The source of UDP from a task's subnet", kernel: kept, run: through(entryForOverlap, datagramSource),
		on: isIPv4Port,
	},
	{name: "Datagrams of 0 to 65,000 bytes", kernel: arrives, run: usualSizes, on: exceptSites},
	{name: "A datagram of 65,507 bytes", kernel: arrives, run: largestSize, on: exceptSites},
	{name: "`UDP_SEGMENT`", kernel: arrives, run: segmentation, on: exceptSites},
	{name: "DSCP and ECN of a datagram from the task", kernel: kept, run: udpFromTask(marks), on: exceptSites},
	{name: "DSCP and ECN of a datagram to the task", kernel: kept, run: udpFromPeer(marks), on: exceptSites},

	{name: "Many UDP sockets wait for answers", kernel: allServed, run: manySockets, on: exceptSites, phase: inTurn},
	{
		name: "A burst of 3,000 datagrams from the task", kernel: arrives, run: udpFromTask(burst),
		on: exceptSites, phase: inTurn, long: true,
	},
	{
		name: "A burst of 3,000 datagrams to the task", kernel: arrives, run: udpFromPeer(burst),
		on: exceptSites, phase: inTurn, long: true,
	},

	{name: "The agent is killed while the task sends", kernel: continues, run: fromTask(cut), phase: entryNodeDies},
	{name: "The agent is killed while the peer sends", kernel: continues, run: fromPeer(cut), phase: entryNodeDies},
	{
		name: "The agent is killed during an HTTP/1.0 response", kernel: continues, run: cutResponse,
		on: func(p *path) bool { return p.site || p.name == kernelInbound }, phase: entryNodeDies,
	},
	{
		name: "The other node's agent is killed while the task sends", kernel: continues, run: fromTask(cut),
		on: func(p *path) bool { return p.far || p.kernel }, phase: remoteNodeDies, long: true,
	},
	{
		name: "The other node's agent is killed while the peer sends", kernel: continues, run: fromPeer(cut),
		on: func(p *path) bool { return p.far || p.kernel }, phase: remoteNodeDies, long: true,
	},
}

func (c *socketCase) runsOn(p *path) bool { return c.on == nil || c.on(p) }
