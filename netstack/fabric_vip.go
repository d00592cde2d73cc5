package netstack

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// toVIP translates a packet from a client, and sends it to the backend of its flow.
func (f *fabric) toVIP(l *Link, t *tables, v *vip, p *pkt, h *packet.Info) {
	switch {
	case h.Later:
		w, forward := l.frags.lookup(p.IP, h, f.flows.clock.Load())
		if w == nil {
			f.drop(dropNoFlow)
			return
		}
		f.sendOn(l, t, v, w, forward, p, h)
	case h.Proto == unix.IPPROTO_TCP || h.Proto == unix.IPPROTO_UDP:
		w, forward, ok := f.findFlow(l, v, p, h)
		if ok {
			f.sendOn(l, t, v, w, forward, p, h)
		}
	case f.answerEcho(l, &p.Packet, h):
	case packet.IsICMPError(p.IP, h):
		f.errorToVIP(l, t, v, p, h)
	default:
		f.answerUnreachable(l, &p.Packet, h, packet.ProtocolUnreachable)
	}
}

// findFlow finds or opens the flow of a packet to a VIP. If it returns false, it has answered or dropped the packet.
func (f *fabric) findFlow(l *Link, v *vip, p *pkt, h *packet.Info) (w *flow, forward, ok bool) {
	k := keyOf(p.IP, h)
	flags := uint8(0)
	if h.Proto == unix.IPPROTO_TCP {
		flags = h.Flags
	}
	syn := flags&(packet.SYN|packet.ACK) == packet.SYN
	w, forward = f.flows.lookup(&k)
	if w != nil && w.is(flowDead) && !syn {
		f.answerReset(l, &p.Packet, h)
		return nil, false, false
	}
	clientSYN := syn && forward
	if w != nil && clientSYN && w.closed() { // a new connection with the same ports
		f.flows.remove(w)
		w = nil
	}
	if w != nil {
		return w, forward, true
	}
	if flags&packet.RST != 0 {
		f.drop(dropNoFlow)
		return nil, false, false
	}
	udp := h.Proto == unix.IPPROTO_UDP
	if syn || udp {
		g, isOpen := f.enterGate(l, v, k, p, h)
		if !isOpen {
			return nil, false, false
		}
		defer g.Leave() // the flow counts from now on
	}

	w, res := f.flows.open(l, v, k, syn || udp)
	canResend := syn || (udp && !h.Frag) // to another backend, if this one refuses
	if res == openOK && canResend {
		w.remember(&p.Packet, h)
	}
	if now := f.tables(); res == openOK && now != l.tabs {
		f.checkFlow(now, w) // the tables have changed meanwhile, and fabric.changed may have missed this flow
	}
	switch res {
	case openNoBackend:
		f.refuse(l, &p.Packet, h)
	case openFull:
		f.drop(dropFlows)
	}
	return w, true, res == openOK
}

// refuse answers a packet to a VIP that no task serves.
func (f *fabric) refuse(l *Link, p *packet.Packet, h *packet.Info) {
	if h.Proto == unix.IPPROTO_TCP {
		f.answerReset(l, p, h)
		return
	}
	f.answerUnreachable(l, p, h, packet.PortUnreachable)
}

// sendOn sends a packet to a VIP on to the flow's backend. A client that is its own backend also sends its replies to
// the VIP: these go back to itself.
func (f *fabric) sendOn(l *Link, t *tables, v *vip, w *flow, forward bool, p *pkt, h *packet.Info) {
	now := f.flows.clock.Load()
	if h.Frag && !h.Later {
		l.frags.remember(p.IP, h, w, forward, now)
	}
	if !forward && w.isRefusal(h) && f.retryFlow(w) {
		return
	}
	w.track(now, p.IP, h, forward)
	if !forward {
		w.backward(&p.Packet, h)
		w.link.write(&p.Packet)
		return
	}
	to := f.link(w.backend)
	if to == nil && len(p.IP) > minPath {
		if e, ok := t.endpoints[w.backend]; ok && !f.setPathMTU(e.node, p, h) {
			f.answerTooBig(l, v.net, p, h)
			return
		}
	}
	w.forward(&p.Packet, h)
	f.toBackend(t, v.net, w.backend, to, p, h)
}

// toBackend delivers a translated packet.
func (f *fabric) toBackend(t *tables, net *network, backend netip.Addr, to *Link, p *pkt, h *packet.Info) {
	if to != nil {
		if to.cfg.NetworkID != net.ID {
			f.drop(dropIsolation)
			return
		}
		f.toTask(net, to, p, h)
		return
	}
	e, ok := t.endpoints[backend]
	if !ok || e.net != net || !e.isRemote(t) {
		f.drop(dropNoRoute)
		return
	}
	f.toMesh(p)
}

// translateBack rewrites the source of a packet for the task at to into the VIP, if it comes from the backend of one of
// the task's flows or is an ICMP error about such a flow. It returns false if the packet must be dropped, because
// another backend is being tried.
func (f *fabric) translateBack(to *Link, p *packet.Packet, h *packet.Info) (deliver bool) {
	if opensConnection(h) {
		f.openIncoming(to, p, h)
	}
	if to.flows.Load() == 0 {
		return true
	}
	now := f.flows.clock.Load()
	var w *flow
	var forward bool
	switch {
	case h.Later:
		w, forward = to.frags.lookup(p.IP, h, now)
	case h.Proto == unix.IPPROTO_TCP || h.Proto == unix.IPPROTO_UDP:
		k := keyOf(p.IP, h)
		w, forward = f.flows.lookup(&k)
	case packet.IsICMPError(p.IP, h):
		return f.errorToClient(to, p, h)
	}
	if w == nil || forward || w.link != to {
		return true
	}
	if h.Frag && !h.Later {
		to.frags.remember(p.IP, h, w, sentByServer, now)
	}
	if w.isRefusal(h) && f.retryFlow(w) {
		return false
	}
	if w.isConflict(h) && f.avoidConflict(w) {
		return true
	}
	w.track(now, p.IP, h, sentByServer)
	w.backward(p, h)
	return true
}

// answerReset answers a TCP segment to an address that does not serve it with a RST (RFC 9293 section 3.10.7.1).
func (f *fabric) answerReset(l *Link, p *packet.Packet, h *packet.Info) {
	if h.Proto != unix.IPPROTO_TCP || h.Flags&packet.RST != 0 {
		return
	}
	k := keyOf(p.IP, h)
	if h.Flags&packet.ACK != 0 {
		f.sendReset(l, k.reverse(), binary.BigEndian.Uint32(p.IP[h.L4+8:]), 0, packet.RST)
		return
	}
	f.sendReset(l, k.reverse(), 0, packet.NextSeq(p.IP, h), packet.RST|packet.ACK)
}

// resetClient resets the client's side of w.
func (f *fabric) resetClient(w *flow) {
	f.sendReset(w.link, w.fwd.reverse(), w.serverNext.Load(), w.clientNext.Load(), packet.RST|packet.ACK)
}

// sendReset sends a RST of the direction k to l.
func (f *fabric) sendReset(l *Link, k flowKey, seq, ack uint32, flags uint8) {
	src := netip.AddrPortFrom(k.srcAddr(), k.sport)
	dst := netip.AddrPortFrom(k.dstAddr(), k.dport)
	p, ok := packet.NewTCP(src, dst, seq, ack, flags)
	if !ok {
		f.drop(dropNoBuffer)
		return
	}
	l.write(&p)
	p.Release()
}
