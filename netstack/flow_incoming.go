package netstack

import (
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// opensConnection reports whether a packet is the first one of a TCP connection.
func opensConnection(h *packet.Info) bool {
	return h.Proto == unix.IPPROTO_TCP && !h.Later && h.Flags&(packet.SYN|packet.ACK|packet.RST) == packet.SYN
}

// openIncoming makes a connection to the task behind the link come from a VIP, if its sender is one of VIP.Sources.
// p is the connection's SYN.
//
// It creates the flow that the task would have if it had itself connected to that VIP, with the sender as the backend.
// Such a flow already translates both directions, and is restored and handed over like any other.
func (f *fabric) openIncoming(to *Link, p *packet.Packet, h *packet.Info) {
	t := f.tables()
	sender := packet.Src(p.IP)
	v := t.sources[sender]
	if v == nil && to.flows.Load() == 0 {
		return
	}
	arriving := keyOf(p.IP, h)
	if old, _ := f.flows.lookup(&arriving); old != nil {
		if !old.closed() {
			return // the sender has repeated its SYN
		}
		f.flows.remove(old)
	}
	if v == nil {
		return
	}
	reply := arriving.reverse()
	reply.dst = addrKey(v.Addr)
	if old, _ := f.flows.lookup(&reply); old != nil && old.closed() {
		f.flows.remove(old) // an earlier sender behind this VIP has used the same port
	}
	// If the ports are in use or the table is full, the connection still works, from the sender's own address.
	w := newFlow(to, reply, sender)
	if f.flows.add(w) && f.tables() != t {
		f.checkFlow(f.tables(), w) // fabric.changed may have missed this flow
	}
}
