package netstack

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// predecessor is the stack of an earlier process, which still has connections.
type predecessor struct {
	packetPipe
	// ended is set when that process has ended. stopped is closed when this process no longer reads its socket.
	ended   atomic.Bool
	stopped chan struct{}

	mu      sync.RWMutex
	staying map[Tuple]struct{}
}

func newPredecessor(conn *net.UnixConn, staying []Tuple) *predecessor {
	p := &predecessor{
		conn:    conn,
		stopped: make(chan struct{}),
		staying: make(map[Tuple]struct{}, len(staying)),
	}
	for _, t := range staying {
		p.staying[t] = struct{}{}
	}
	return p
}

// run passes the old stack's packets to out until its process or ctx ends. The old process may still dial tasks for
// clients that it has already accepted, so each SYN that it sends adds a connection to staying.
func (p *predecessor) run(ctx context.Context, out func([]packet.Packet)) error {
	defer p.conn.Close()
	defer context.AfterFunc(ctx, func() { _ = p.conn.Close() })()
	err := p.read(func(pkts []packet.Packet) {
		if ip, h, ok := packet.Parse(pkts[0].IP); ok && h.Flags&packet.SYN != 0 {
			t := tupleOf(ip, &h)
			p.mu.Lock()
			p.staying[Tuple{Local: t.Remote, Remote: t.Local}] = struct{}{}
			p.mu.Unlock()
		}
		out(pkts)
	}, func(netip.Addr) {})
	handedOver := errors.Is(err, os.ErrDeadlineExceeded) // the socket is for the next process
	if handedOver || ctx.Err() != nil {
		// The old process still has its connections. This process's stack would reset them if it got their packets.
		close(p.stopped)
		<-ctx.Done()
		return nil
	}
	p.ended.Store(true)
	close(p.stopped)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.staying = nil
	return nil
}

// stopReading leaves the old stack's packets to the next process.
func (p *predecessor) stopReading() {
	_ = p.conn.SetReadDeadline(time.Unix(1, 0)) // it fails if that stack has ended
	<-p.stopped
}

// tupleOf returns the connection of a packet to the stack.
func tupleOf(ip []byte, h *packet.Info) Tuple {
	return Tuple{
		UDP:    h.Proto == unix.IPPROTO_UDP,
		Local:  netip.AddrPortFrom(packet.Dst(ip), h.DstPort),
		Remote: netip.AddrPortFrom(packet.Src(ip), h.SrcPort),
	}
}

// owns reports whether a packet belongs to the old stack. A SYN begins a connection of the new one.
func (p *predecessor) owns(own *proxy, ip []byte, h *packet.Info) bool {
	c := tupleOf(ip, h)
	switch {
	case c.UDP:
		if p.has(c) {
			return true
		}
		mapping := Tuple{UDP: true, Remote: c.Remote} // egress has one for all destinations of a task's socket
		return p.has(mapping) && own.maySend(c.Remote.Addr(), c.Local)
	case h.Proto != unix.IPPROTO_TCP:
		return false
	case h.Flags&(packet.SYN|packet.ACK) == packet.SYN:
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.staying, c)
		return false
	}
	return p.has(c) && !own.leavesInternalTask(c)
}

// leavesInternalTask reports whether an internal task has opened a connection to the outside or to a site. An earlier
// process may have allowed that. This one's stack resets it.
func (p *proxy) leavesInternalTask(c Tuple) bool {
	if l := p.link(c.Remote.Addr()); l == nil || !l.isInternal() {
		return false
	}

	p.awaitTakeover()
	r, t := p.live.Load(), p.tables()
	if r == nil {
		return false
	}

	isClient := r.publish.state.Load().hasTask(taskPort{"tcp", c.Remote})
	staysOnNode := t.gateways[c.Local.Addr()] != nil && t.SitePorts[c.Local.Port()] == nil
	return !isClient && !staysOnNode
}

// maySend reports whether a task may send a datagram to the outside.
func (p *proxy) maySend(task netip.Addr, to netip.AddrPort) bool {
	p.awaitTakeover()
	r := p.live.Load()
	return r != nil && r.egress.judge(task, to, "udp", firewall.Pass{}).allows()
}

func (p *predecessor) has(t Tuple) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	_, ok := p.staying[t]
	return ok
}

// tuples returns the old stack's connections. The list may include connections that have ended.
func (p *predecessor) tuples() []Tuple {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return slices.Collect(maps.Keys(p.staying))
}

// predecessors lists the earlier processes that this one has taken over from, the newest first.
type predecessors []*predecessor

// any reports whether any predecessor is still running.
func (all predecessors) any() bool {
	return slices.ContainsFunc(all, func(p *predecessor) bool { return !p.ended.Load() })
}

func (all predecessors) has(t Tuple) bool {
	return slices.ContainsFunc(all, func(p *predecessor) bool { return p.has(t) })
}

// changed tells the old processes which tasks have left the tables.
func (all predecessors) changed(last, next *tables) {
	if !all.any() {
		return
	}
	now := taskAddrs(next)
	for task := range taskAddrs(last) {
		if _, ok := now[task]; ok {
			continue
		}
		frame, _ := task.AppendBinary([]byte{frameGone}) // it has no errors
		for _, p := range all {
			p.writeFrame(frame)
		}
	}
}

// taskAddrs returns the addresses that a connection of the stack can depend on.
func taskAddrs(t *tables) map[netip.Addr]struct{} {
	all := make(map[netip.Addr]struct{}, len(t.endpoints))
	for a := range t.endpoints {
		all[a] = struct{}{}
	}
	for i := range t.Ports {
		for _, b := range t.Ports[i].Backends {
			all[b.Addr] = struct{}{}
		}
	}
	return all
}

// sharedStack is the fabric's port to the stacks of this process and of its predecessors.
type sharedStack struct{ n *Netstack }

// inject implements stackPort.
func (s sharedStack) inject(pkts []packet.Packet) {
	if !s.n.predecessors.any() {
		s.n.proxy.inject(pkts)
		return
	}
	for i := range pkts {
		if !s.toPredecessor(&pkts[i]) {
			s.n.proxy.inject(pkts[i : i+1])
		}
	}
}

// toPredecessor sends a packet to the old stack that it belongs to, and reports whether there is one.
func (s sharedStack) toPredecessor(pkt *packet.Packet) bool {
	ip, h, ok := packet.Parse(pkt.IP)
	for _, p := range s.n.predecessors {
		switch {
		case !ok:
		case h.Later: // only the first fragment identifies the connection, so all stacks get the later ones
			p.write(pkt)
		case p.owns(s.n.proxy, ip, &h):
			p.write(pkt)
			return true
		}
	}
	return false
}
