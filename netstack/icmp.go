package netstack

import (
	"net/netip"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// answerEcho answers an ICMP echo request. It returns false for other packets.
func (f *fabric) answerEcho(l *Link, p *packet.Packet, h *packet.Info) bool {
	if !p.EchoReply(h) {
		return false
	}
	l.write(p)
	return true
}

// answerTooBig drops a packet that exceeds the path MTU to its node, and reports that MTU to the sender in an ICMP
// error from the network's gateway.
func (f *fabric) answerTooBig(l *Link, net *network, p *pkt, h *packet.Info) {
	f.drop(dropTooBig)
	var gateway netip.Addr
	for _, g := range net.Gateways {
		if g.Is6() == h.V6 {
			gateway = g
		}
	}
	f.answerError(l, p.IP, h, packet.TooBig, gateway, int(p.mtu))
}

// answerUnreachable answers a packet to a VIP with an ICMP error.
func (f *fabric) answerUnreachable(l *Link, p *packet.Packet, h *packet.Info, why packet.Reason) {
	f.answerError(l, p.IP, h, why, netip.Addr{}, 0)
}

func (f *fabric) answerError(l *Link, ip []byte, h *packet.Info, why packet.Reason, from netip.Addr, mtu int) {
	if h.Later || packet.IsICMPError(ip, h) {
		return // they get no error (RFC 1122 section 3.2.2)
	}
	e, ok := packet.NewError(ip, h, why, from, mtu)
	if !ok {
		f.drop(dropNoBuffer)
		return
	}
	l.write(&e)
	e.Release()
}

// errorToClient translates a backend's ICMP error about a packet of the client at the link to. It returns false if the
// client must not get the error, because its next datagram goes to another backend.
func (f *fabric) errorToClient(to *Link, p *packet.Packet, h *packet.Info) (deliver bool) {
	q, ok := packet.ParseQuote(p.IP, h)
	if !ok {
		return true
	}
	k := keyOf(q.IP, &q.Info)
	k = k.reverse()
	w, forward := f.flows.lookup(&k)
	if w == nil || forward || w.link != to {
		return true
	}
	if packet.Src(p.IP) != w.backend {
		return true // the quote may be forged
	}
	typ, code := packet.PortUnreachable.Codes(h.V6)
	datagramRefused := !k.tcp() && p.IP[h.L4] == typ && p.IP[h.L4+1] == code
	if datagramRefused && f.retryDatagrams(w) {
		return false
	}
	p.TranslateError(h, &q, &w.fwd.dst, nil)
	return true
}

// errorToVIP translates an ICMP error that a client sends to a VIP, about a packet from there. It goes to the backend,
// or back to the client if that is its own backend.
func (f *fabric) errorToVIP(l *Link, t *tables, v *vip, p *pkt, h *packet.Info) {
	q, ok := packet.ParseQuote(p.IP, h)
	if !ok {
		f.drop(dropNoFlow)
		return
	}
	k := keyOf(q.IP, &q.Info)
	k = k.reverse()
	w, forward := f.flows.lookup(&k)
	if w == nil || w.link != l {
		f.drop(dropNoFlow)
		return
	}
	vip := &w.fwd.dst
	if !forward {
		p.TranslateError(h, &q, vip, &w.fwd.src)
		l.write(&p.Packet)
		return
	}
	if !w.hairpin {
		vip = nil // the backend sees the client's own address
	}
	p.TranslateError(h, &q, vip, &w.rev.src)
	f.toBackend(t, v.net, w.backend, f.link(w.backend), p, h)
}
