package netstack

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/packet"
	"github.com/meshswarm/meshswarm/netstack/tasksocket"
	"github.com/meshswarm/meshswarm/state/egress"
)

// Kind is the kind of a link's file.
type Kind int

const (
	// TUN is a TUN device with IFF_NO_PI and IFF_VNET_HDR (ten bytes). A frame is a virtio-net header and an IP packet.
	TUN Kind = iota + 1
	// Packet is an AF_PACKET SOCK_RAW socket with PACKET_VNET_HDR, bound to one end of a veth pair. Its frames also
	// have an Ethernet header.
	Packet
	// SocketPair is a SOCK_SEQPACKET socket whose other end the task's own kernel has. Its frames are those of a TUN.
	// What the task does not read in time is dropped.
	SocketPair
)

// LinkConfig describes the link of one task to one network.
type LinkConfig struct {
	TaskID    string
	NetworkID string
	// Addrs are the task's addresses in the network. It can use no other source address.
	Addrs []netip.Addr
	// Swaps are those of Addrs in whose place the task's device has a fixed address.
	Swaps Swaps
	Kind  Kind
	// File is the device. Attach owns it, even if it fails.
	File *os.File
	// MAC is the hardware address of the task's end (Packet only).
	MAC net.HardwareAddr
	// MTU is that of the task's device.
	MTU int
	// Flows are the task's connections that are older than this process. Those to VIPs are restored before the first
	// packet is read, or when SetTables brings the network. Those that have ended with an earlier process are reset.
	Flows []FlowKey
	// Sockets provides kernel sockets in the task's namespace. Without it, sites and host-mode ports use the stack.
	Sockets tasksocket.Source
	// Egress limits where the task may connect outside its networks; nil allows everything. After a change of its list,
	// the next SetTables ends the connections that are now forbidden.
	Egress *firewall.Filter
	// Internal reports whether all of the task's own networks are internal; nil means no. The task then only answers
	// clients, even through its link to the ingress network.
	Internal func() bool
}

// FlowKey identifies a connection of a task. Client is the task's end, and VIP the other end, whatever that is.
type FlowKey struct {
	// Protocol is tcp or udp.
	Protocol string
	Client   netip.AddrPort
	VIP      netip.AddrPort
}

// A Link connects one task to one network.
type Link struct {
	cfg   LinkConfig
	f     *fabric
	dev   *device
	flows atomic.Int64
	frags fragTable
	idle  idleWatch
	meter meter
	queue *sendQueue    // used by the reader only
	done  chan struct{} // closed when the reader has ended

	pressure   backpressure
	handshakes handshakeTurns
	kernel     kernelLink

	// appliedList is the egress list that the open connections obey. Netstack.mu guards it.
	appliedList *egress.List

	// The network in tabs, cached by the reader.
	tabs *tables
	net  *network
}

// Close detaches the task: it closes the file, forgets the flows, and returns when the reader has ended. A second call
// does nothing.
func (l *Link) Close() error { return l.f.detach(l) }

func (l *Link) owns(a netip.Addr) bool { return slices.Contains(l.cfg.Addrs, a) }

func (l *Link) isInternal() bool { return l.cfg.Internal != nil && l.cfg.Internal() }

// network returns the link's network in t, or nil. Only the reader calls it.
func (l *Link) network(t *tables) *network {
	if l.tabs != t {
		l.tabs, l.net = t, t.networks[l.cfg.NetworkID]
		l.meter.forgetPairs()
	}
	return l.net
}

// readPause is the wait after a temporary error of the device.
const readPause = 100 * time.Millisecond

// run reads the link until ctx ends, or its file is closed or fails.
func (l *Link) run(ctx context.Context) {
	defer close(l.done)
	var p pkt
	defer p.Release()
	defer l.rest()
	for {
		err := l.dev.readPacket(&p.Packet)
		l.pressure.countRead()
		switch {
		case err == nil && l.fenced():
		case err == nil:
			p.queue = l.queue
			n := len(p.IP)
			l.f.fromLink(l, &p)
			l.queue.count(n)
		case errors.Is(err, errSkip):
		case errors.Is(err, os.ErrDeadlineExceeded): // see fabric.stopReading
			return
		case errors.Is(err, syscall.EINVAL):
			// The kernel has dropped a frame that a virtio-net header cannot describe, such as a super-packet of SCTP.
			l.f.drop(dropUnreadable)
		case errors.Is(err, errNoBuffer):
			l.f.drop(dropNoBuffer)
		case isTemporary(err):
			// An AF_PACKET socket returns ENETDOWN once when its interface goes down, and works again when that comes
			// up.
			if ctxtime.Sleep(ctx, readPause) != nil {
				return
			}
		default:
			l.ended(err)
			return
		}
	}
}

// rest flushes the reader's queued packets and counts, and ends its turn. The reader calls it before it sleeps.
func (l *Link) rest() {
	l.queue.idle()
	l.meter.flush()
	l.pressure.endTurn()
}

// ended reports that the device has failed. It is silent if the device is closed, or gone together with the task's
// namespace.
func (l *Link) ended(err error) {
	l.f.mu.Lock()
	_, attached := l.f.attached[l]
	l.f.mu.Unlock()
	if !attached || errors.Is(err, os.ErrClosed) || errors.Is(err, syscall.EBADFD) {
		return
	}
	l.f.metrics.failedLinks.Add(1)
	l.f.cfg.Logger.Warn("a task has lost a network: its device cannot be read any more; restart the task",
		"component", "netstack", "task", l.cfg.TaskID, "network", l.cfg.NetworkID, "err", err)
}

func isTemporary(err error) bool {
	return errors.Is(err, syscall.ENETDOWN) || errors.Is(err, syscall.ENOBUFS) || errors.Is(err, syscall.ENOMEM)
}

// isFenced reports whether the task is cut off from the network: see Config.Fenced.
func (l *Link) isFenced() bool { return l.f.cfg.Fenced != nil && l.f.cfg.Fenced(l.cfg.TaskID) }

// fenced is like isFenced, but also counts a dropped packet if the task is fenced.
func (l *Link) fenced() bool {
	if !l.isFenced() {
		return false
	}
	l.f.drop(dropFenced)
	return true
}

// write sends a packet to the task.
func (l *Link) write(p *packet.Packet) {
	if l.fenced() {
		return
	}
	l.idle.record(p.IP)
	l.countReceived(p.IP, len(p.IP))
	if len(l.cfg.Swaps) > 0 {
		l.writeSwapped(p.Vnet, [][]byte{p.IP}, len(p.IP))
		return
	}
	if err := l.dev.write(p); err != nil {
		l.f.drop(dropWrite)
		return
	}
	l.f.metrics.toLinks.Add(uint64(len(p.IP)))
}

// writeParts sends a merged packet of n bytes to the task.
func (l *Link) writeParts(hdr packet.VnetHeader, parts [][]byte, n int) {
	if l.fenced() {
		return
	}
	l.idle.record(parts[0])
	l.countReceived(parts[0], n)
	if len(l.cfg.Swaps) > 0 {
		l.writeSwapped(hdr, parts, n)
		return
	}
	if err := l.dev.writeParts(hdr, parts); err != nil {
		l.f.drop(dropWrite)
		return
	}
	l.f.metrics.toLinks.Add(uint64(n))
}
