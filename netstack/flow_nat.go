package netstack

import (
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// forward translates a packet of the client for the backend.
func (w *flow) forward(p *packet.Packet, h *packet.Info) {
	if w.hairpin {
		p.Translate(h, &w.fwd.dst, &w.rev.src)
		return
	}
	p.Translate(h, nil, &w.rev.src)
}

// backward translates a packet of the backend for the client.
func (w *flow) backward(p *packet.Packet, h *packet.Info) {
	if w.hairpin {
		p.Translate(h, &w.fwd.dst, &w.fwd.src)
		return
	}
	p.Translate(h, &w.fwd.dst, nil)
}

// The directions of a connection, for the parameters fromClient and forward.
const (
	sentByClient = true
	sentByServer = false
)

// track follows the connection's state. It is called for each packet, before or after the translation.
func (w *flow) track(now int64, ip []byte, h *packet.Info, fromClient bool) {
	if w.last.Load() != now {
		w.last.Store(now)
	}
	if h.Proto != unix.IPPROTO_TCP || h.Later {
		if !fromClient && !w.is(flowEstablished) {
			w.set(flowEstablished)
		}
		if !fromClient && w.firstPacket.Load() != nil {
			w.firstPacket.Store(nil)
		}
		return
	}
	next := packet.NextSeq(ip, h)
	fin, counter := uint32(flowClientFIN), &w.clientNext
	if !fromClient {
		fin, counter = flowServerFIN, &w.serverNext
	}
	if old := counter.Load(); old == 0 || int32(next-old) > 0 || h.Flags&packet.SYN != 0 {
		counter.Store(next)
	}
	state := w.state.Load()
	want := state
	switch {
	case h.Flags&packet.RST != 0:
		want |= flowRST
	case h.Flags&packet.FIN != 0:
		want |= fin
	default:
		want &^= flowRST // the other side did not accept the reset
	}
	if !fromClient {
		want |= flowEstablished
	}
	if add := want &^ state; add != 0 {
		w.state.Or(add)
		if add&flowEstablished != 0 {
			w.firstPacket.Store(nil)
		}
	}
	if sub := state &^ want; sub != 0 {
		w.state.And(^sub)
	}
}
