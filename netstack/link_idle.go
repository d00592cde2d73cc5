package netstack

import (
	"context"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

const (
	// idleFor is how long a task must receive no packets to count as idle. It is longer than the delay of a packet that
	// was routed with outdated tables.
	idleFor = 250 * time.Millisecond
	// firstEphemeralPort is the first port that a client gets (Linux: ip_local_port_range). Packets to such ports are
	// replies to the task.
	firstEphemeralPort = 32768
)

// idleWatch records when a task gets packets, while a WaitIdle waits for that.
type idleWatch struct {
	waiting  atomic.Int32 // calls of WaitIdle
	tcp, udp atomic.Int64 // when the last packet came, in nanoseconds since processStart
}

// processStart is the base for times that do not change with the clock.
var processStart = time.Now()

// record notes the time of a packet to the task, if a WaitIdle is waiting. ip may be only the packet's first part.
func (w *idleWatch) record(ip []byte) {
	if w.waiting.Load() != 0 {
		w.recordTime(ip)
	}
}

// recordTCP is like record, for data of a kernel socket, which bypasses the link.
func (w *idleWatch) recordTCP() {
	if w.waiting.Load() != 0 {
		w.tcp.Store(int64(time.Since(processStart)))
	}
}

func (w *idleWatch) recordTime(ip []byte) {
	proto, port := packet.DstPort(ip)
	switch {
	case port >= firstEphemeralPort:
	case proto == unix.IPPROTO_TCP:
		w.tcp.Store(int64(time.Since(processStart)))
	case proto == unix.IPPROTO_UDP:
		w.udp.Store(int64(time.Since(processStart)))
	}
}

// last returns when the last packet of the protocols came.
func (w *idleWatch) last(tcp, udp bool) time.Duration {
	var at int64
	if tcp {
		at = w.tcp.Load()
	}
	if udp {
		at = max(at, w.udp.Load())
	}
	return time.Duration(at)
}

// WaitIdle waits until the tasks of this node with these addresses have received no packets of the selected protocols
// for a quarter of a second, whether through a VIP, directly or through a published port. Packets to ephemeral ports
// (from 32768) do not count, because they are replies to the tasks. Packets are only checked while a WaitIdle runs. The
// error is the cause of ctx's end.
func (n *Netstack) WaitIdle(ctx context.Context, addrs []netip.Addr, tcp, udp bool) error {
	var links []*Link
	for _, a := range addrs {
		if l := n.fabric.link(a); l != nil {
			l.idle.waiting.Add(1)
			defer l.idle.waiting.Add(-1)
			links = append(links, l)
		}
	}
	last := time.Since(processStart)
	for {
		now := time.Since(processStart) // first, or a pause of this goroutine would count as silence
		for _, l := range links {
			last = max(last, l.idle.last(tcp, udp))
		}
		wait := idleFor - (now - last)
		if wait <= 0 {
			return nil
		}
		if err := ctxtime.Sleep(ctx, wait); err != nil {
			return err
		}
	}
}
