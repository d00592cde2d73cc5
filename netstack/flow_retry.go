package netstack

import (
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

const (
	// maxTried is how many backends are tried for a client, each once, before it is refused.
	maxTried = 8
	// maxRetries bounds the clients that are being sent to another backend. More are refused at once.
	maxRetries = 1024
	// maxFirstPacket is the size of the largest first packet that is kept.
	maxFirstPacket = 512
)

// firstPacket is a copy of a flow's first packet. It is kept until a backend answers, so that it can be resent to
// another.
//
// A refusal from one backend does not mean that the service is down: a task without a health check counts as running
// before it listens, and others may listen already. So the client is sent to another backend. If all refuse, and the
// backends have changed just before, they are tried again for up to tablesLag. Immutable.
type firstPacket struct {
	hdr     packet.VnetHeader
	h       packet.Info
	ip      []byte // nil if there is nothing to send again
	began   time.Time
	refused []netip.Addr
}

// remember keeps the first packet of a flow.
func (w *flow) remember(p *packet.Packet, h *packet.Info) {
	if len(p.IP) <= maxFirstPacket {
		w.firstPacket.Store(&firstPacket{hdr: p.Vnet, h: *h, ip: slices.Clone(p.IP), began: time.Now()})
	}
}

// isRefusal reports whether a packet of the backend refuses the connection.
func (w *flow) isRefusal(h *packet.Info) bool {
	return h.Flags&packet.RST != 0 && !w.is(flowEstablished)
}

// retryFlow sends the client of w, whose backend has refused it, to another backend. It returns false if none is left,
// and then the client must get the refusal.
func (f *fabric) retryFlow(w *flow) bool {
	o := w.firstPacket.Swap(nil)
	if o == nil {
		return false
	}
	next := *o
	next.refused = append(slices.Clip(o.refused), w.backend)
	v := f.tables().vips[w.vip()]
	if v == nil {
		return false
	}
	pause := time.Duration(0)
	if len(next.refused) == maxTried || len(next.left(v)) == 0 {
		if o.began.Sub(v.since) >= startupTime || time.Since(o.began) >= tablesLag {
			return false
		}
		pause, next.refused = retryPause, nil
	}
	if !f.acquireRetry() {
		return false
	}
	f.retryLater(pause, w, &next)
	return true
}

// isConflict reports whether a packet of the backend belongs to another connection of the client, which uses the same
// ports but not the VIP. The first packet of a new connection would have SYN or RST.
func (w *flow) isConflict(h *packet.Info) bool {
	if w.is(flowEstablished) {
		return false
	}
	hasTCPHeader := h.Proto == unix.IPPROTO_TCP && !h.Later
	return hasTCPHeader && h.Flags&(packet.SYN|packet.RST) == 0
}

// avoidConflict sends the client of w to another backend, so that the other connection is not disturbed. It returns
// false if there is no other backend.
func (f *fabric) avoidConflict(w *flow) bool {
	o, v := w.firstPacket.Load(), f.tables().vips[w.vip()]
	if o == nil || v == nil {
		return false
	}
	next := *o
	next.refused = append(slices.Clip(o.refused), w.backend)
	if len(next.refused) >= maxTried || len(next.left(v)) == 0 || !f.acquireRetry() {
		return false
	}
	if !w.firstPacket.CompareAndSwap(o, nil) {
		f.retries.Add(-1)
		return false
	}
	f.retryLater(0, w, &next)
	return true
}

// acquireRetry counts one more client that is being sent to another backend; retryLater releases it.
func (f *fabric) acquireRetry() bool {
	if f.retries.Add(1) > maxRetries {
		f.retries.Add(-1)
		return false
	}
	return true
}

// retryLater replaces w by a flow to another backend. It does not do that in the calling goroutine, which may carry
// packets from the mesh and must not wait for the mesh to send.
func (f *fabric) retryLater(pause time.Duration, w *flow, o *firstPacket) {
	f.flows.remove(w)
	time.AfterFunc(pause, func() {
		defer f.retries.Add(-1)
		f.retry(w.link, w.fwd, o)
	})
}

// retryDatagrams moves the UDP flow w, whose backend has no socket for it, to another backend. The first datagram is
// resent if no backend has answered yet. It returns false if all have refused, and then the client must get the ICMP
// error.
func (f *fabric) retryDatagrams(w *flow) bool {
	next := &firstPacket{h: packet.Info{V6: w.fwd.v6()}}
	if o := w.firstPacket.Swap(nil); o != nil {
		*next = *o
	}
	next.refused = append(slices.Clip(next.refused), w.backend)
	v := f.tables().vips[w.vip()]
	hasCandidate := v != nil && len(next.refused) < maxTried && len(next.left(v)) > 0
	if !hasCandidate || !f.acquireRetry() {
		return false
	}
	f.retryLater(0, w, next)
	return true
}

// left returns the backends that have not refused.
func (o *firstPacket) left(v *vip) []Backend {
	return slices.DeleteFunc(slices.Clone(v.serving), func(b Backend) bool {
		return b.Addr.Is6() != o.h.V6 || slices.Contains(o.refused, b.Addr)
	})
}

// retry opens a flow to one of the backends that are left, and sends the first packet again.
func (f *fabric) retry(l *Link, k flowKey, o *firstPacket) {
	first, ok := packet.Copy(o.ip)
	if !ok {
		f.drop(dropNoBuffer)
		return // the client sends it again
	}
	p := pkt{Packet: first}
	defer p.Release()
	p.Vnet = o.hdr
	h := o.h
	t := f.tables()
	v := t.vips[k.dstAddr()]
	w, res := (*flow)(nil), openNoBackend
	if v != nil {
		w, res = f.flows.openTo(l, f.flows.reachable(o.left(v), &k), k, func(w *flow) { w.firstPacket.Store(o) })
	}
	switch res {
	case openOK:
		f.checkFlow(f.tables(), w)
		if len(o.ip) > 0 {
			f.sendOn(l, t, v, w, sentByClient, &p, &h)
		}
	case openNoBackend: // they have left meanwhile
		if len(o.ip) > 0 {
			f.refuse(l, &p.Packet, &h)
		}
	case openFull: // or the client has sent the packet again itself
		f.drop(dropFlows)
	}
}
