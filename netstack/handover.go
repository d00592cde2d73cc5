package netstack

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/udp"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

const (
	// drainPoll is how often a stack that has handed over counts its connections.
	drainPoll = 250 * time.Millisecond
	// closedFlowAge is for how many seconds a closed flow may still have packets, and is handed over.
	closedFlowAge = 2
)

// Handover is the state that a new process needs to continue the data plane of an old one. The two may be different
// versions.
type Handover struct {
	Flows []VIPFlow `json:"Flows,omitempty"`
	// Clients are the flows of this node's published UDP ports. PeerClients are the flows from other nodes' published
	// ports to this node's tasks.
	Clients     []UDPFlow `json:"Clients,omitempty"`
	PeerClients []UDPFlow `json:"PeerClients,omitempty"`
	// Held are the source ports in the stack of UDP flows that have ended while answers could still come. HeldPorts are
	// those of the host, and also has the ports of the flows that stay in old processes.
	Held      []Tuple  `json:"Held,omitempty"`
	HeldPorts []uint16 `json:"HeldPorts,omitempty"`
	// Staying lists the connections that stay in old processes: first for the process that hands over, then for each
	// earlier process.
	Staying [][]Tuple `json:"Staying"`
}

// VIPFlow is a flow of a task to a VIP.
type VIPFlow struct {
	UDP     bool           `json:"UDP,omitempty"`
	Client  netip.AddrPort `json:"Client"`
	VIP     netip.AddrPort `json:"VIP"`
	Backend netip.Addr     `json:"Backend"`
	// State has the bits flowEstablished to flowDead.
	State      uint32 `json:"State"`
	ClientNext uint32 `json:"ClientNext,omitempty"`
	ServerNext uint32 `json:"ServerNext,omitempty"`
}

// Tuple identifies a connection, as the stack sees it. A UDP Tuple without Local stands for all egress of a task's
// socket.
type Tuple struct {
	UDP    bool           `json:"UDP,omitempty"`
	Local  netip.AddrPort `json:"Local"`
	Remote netip.AddrPort `json:"Remote"`
}

// HandOver leaves the links and the published ports to another process, which gives the result to TakeOver. The stack
// keeps its connections: their packets go through conn, a SOCK_SEQPACKET socket, which HandOver owns. Run must have
// begun, and the tables must not change any more. The caller then stops the mesh, and calls Drain. earlier are the
// sockets to the processes before this one, of which the other process needs copies.
//
// If that process fails, HandOver can be called again for another, with the flows of the first call.
func (n *Netstack) HandOver(conn *net.UnixConn) (h Handover, earlier []*net.UnixConn) {
	<-n.proxy.begun
	r := n.proxy.live.Load()
	if r == nil {
		_ = conn.Close()
		return Handover{Staying: [][]Tuple{nil}}, nil
	}
	for _, p := range n.predecessors {
		p.stopReading()
	}
	next := &successor{conn: conn, ended: make(chan struct{})}
	last := n.successor.Swap(next)
	if last != nil {
		_ = last.conn.Close()
		next.moved = last.moved
		next.dnsEnded = last.dnsEnded
		next.probes = last.probes
	} else {
		next.probes = n.startProbes()
		n.proxy.applyMu.Lock()
		n.proxy.handedOver = true
		n.proxy.applyMu.Unlock()
		next.dnsEnded = n.proxy.shutdownDNS()
		n.fabric.stopReading()
		r.publish.closePorts()
		next.moved.Flows = n.fabric.flows.export()
		next.moved.Clients, next.moved.PeerClients = r.publish.exportUDP()
		next.moved.Held, next.moved.HeldPorts = r.ip.held.list(), r.egress.udp.ports()
	}
	if !r.spawn(func() { next.run(r) }) {
		close(next.ended)
	}
	h = next.moved
	h.Staying = [][]Tuple{append(r.tuples(), next.probes.tuples()...)}
	for _, p := range n.predecessors {
		if !p.ended.Load() {
			h.Staying = append(h.Staying, p.tuples())
			earlier = append(earlier, p.conn)
		}
	}
	return h, earlier
}

// TakeOver continues the data plane of the process whose HandOver has returned h. It owns conns: first the other end of
// the socket that was passed to HandOver, then copies of the sockets that HandOver has returned. It must be called
// before Run, after SetTables and Attach. Run must follow.
func (n *Netstack) TakeOver(h Handover, conns []*net.UnixConn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i, conn := range conns {
		var staying []Tuple
		if i < len(h.Staying) {
			staying = h.Staying[i]
		}
		n.predecessors = append(n.predecessors, newPredecessor(conn, staying))
	}
	n.fabric.stack, n.proxy.inUse = sharedStack{n}, n.predecessors.has
	n.proxy.hasPredecessor, n.proxy.earlierPorts = n.predecessors.any, h.HeldPorts
	n.proxy.inherited.Store(&h)
	n.fabric.importFlows(h.Flows)
}

// Drain waits, after HandOver, until the stack has no connections left, the other process has ended, or ctx ends. It
// returns how many connections are left.
func (n *Netstack) Drain(ctx context.Context) (left int) {
	next := n.successor.Load()
	if next == nil {
		return 0
	}
	n.fabric.closeAll() // each packet of a task would wake this process, too
	for _, p := range n.predecessors {
		_ = p.conn.Close()
	}
	tick := time.NewTicker(drainPoll)
	defer tick.Stop()
	for dns := next.dnsEnded; ; {
		select {
		case <-ctx.Done():
			return n.Connections()
		case <-next.ended:
			return n.Connections()
		case <-dns:
			dns = nil
		case <-tick.C:
			if dns == nil && n.Connections() == 0 {
				return 0
			}
		}
	}
}

// Connections returns how many connections end in the stack, and would end with Run.
func (n *Netstack) Connections() int {
	r := n.proxy.live.Load()
	if r == nil {
		return 0
	}
	// A host connection may exist before or after its counterpart in the stack, so both kinds are counted.
	return max(len(r.tuples()), int(r.admitted.Load()))
}

// HasPredecessor reports whether an earlier process still has connections.
func (n *Netstack) HasPredecessor() bool { return n.predecessors.any() }

// fromStack routes the packets of this process's stack and of its predecessors' stacks: to the fabric, or after
// HandOver to the new process.
func (n *Netstack) fromStack(pkts []packet.Packet) {
	next := n.successor.Load()
	if next == nil {
		n.fabric.fromStack(pkts)
		return
	}
	for i := range pkts {
		next.write(&pkts[i])
	}
}

// stackToTask implements stackLink.toTask.
func (n *Netstack) stackToTask(hdr packet.VnetHeader, parts [][]byte, size int) bool {
	to := n.fabric.link(packet.Dst(parts[0]))
	if to == nil || n.successor.Load() != nil {
		return false
	}
	n.fabric.metrics.fromStack.Add(uint64(size))
	to.awaitReader(parts[0], size)
	to.writeParts(hdr, parts, size)
	return true
}

// tuples returns the connections of the stack, and those of kernel sockets.
func (r *proxyRun) tuples() []Tuple {
	list := r.kernel.list()
	for _, ep := range r.ip.RegisteredEndpoints() {
		socket, ok := ep.(interface{ Info() tcpip.EndpointInfo })
		if !ok {
			continue
		}
		info, ok := socket.Info().(*stack.TransportEndpointInfo)
		if !ok || info.ID.Remote.Port() == 0 {
			continue // not connected
		}
		if info.TransProto == tcp.ProtocolNumber || info.TransProto == udp.ProtocolNumber {
			id := info.ID
			list = append(list, Tuple{UDP: info.TransProto == udp.ProtocolNumber, Local: id.Local, Remote: id.Remote})
		}
	}
	for _, m := range r.egress.udp.list() {
		list = append(list, Tuple{UDP: true, Remote: m.task})
	}
	return list
}

// shutdownDNS leaves the sockets of the tasks' DNS servers to another process. The result is closed when the queries in
// progress are answered.
func (p *proxy) shutdownDNS() <-chan struct{} {
	p.mu.Lock()
	servers := slices.Collect(maps.Keys(p.dns))
	p.mu.Unlock()
	var all sync.WaitGroup
	for _, s := range servers {
		all.Go(func() {
			s.Shutdown()
			_ = s.Close()
		})
	}
	ended := make(chan struct{})
	go func() {
		all.Wait()
		close(ended)
	}()
	return ended
}

// stopReading ends the readers of all links, and waits for them. What tasks send then waits in their devices.
func (f *fabric) stopReading() {
	<-f.running
	f.mu.Lock()
	links := slices.Collect(maps.Keys(f.attached))
	f.mu.Unlock()
	for _, l := range links {
		_ = l.dev.file.SetReadDeadline(time.Unix(1, 0)) // it fails for a link that is being closed
	}
	for _, l := range links {
		<-l.done
	}
}

func (t *flowTable) export() (list []VIPFlow) {
	now := t.clock.Load()
	t.each(func(w *flow) {
		if w.closed() && !w.is(flowDead) && now-w.last.Load() > closedFlowAge {
			return
		}
		list = append(list, VIPFlow{
			UDP:        !w.fwd.tcp(),
			Client:     netip.AddrPortFrom(w.fwd.srcAddr(), w.fwd.sport),
			VIP:        netip.AddrPortFrom(w.vip(), w.fwd.dport),
			Backend:    w.backend,
			State:      w.state.Load() &^ flowGone,
			ClientNext: w.clientNext.Load(),
			ServerNext: w.serverNext.Load(),
		})
	})
	return list
}

// importFlows adds the flows of another process, in place of those that were guessed from the tasks' sockets.
func (f *fabric) importFlows(list []VIPFlow) {
	for _, v := range list {
		l := f.link(v.Client.Addr())
		if l == nil {
			continue
		}
		w := newFlow(l, newFlowKey(v.UDP, v.Client, v.VIP), v.Backend)
		w.gate = f.gateOf(&w.fwd)
		w.state.Store(v.State &^ flowGone)
		w.clientNext.Store(v.ClientNext)
		w.serverNext.Store(v.ServerNext)
		for _, k := range []*flowKey{&w.fwd, &w.rev} {
			if guess, _ := f.flows.lookup(k); guess != nil {
				f.flows.remove(guess)
			}
		}
		if f.flows.add(w) {
			f.checkFlow(f.tables(), w)
		}
	}
}
