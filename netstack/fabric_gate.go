package netstack

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/netstack/gate"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// maxHeldBytes bounds the memory of the packets that wait at gates, each with heldCost for its goroutine. A client
// whose packet is dropped sends it again.
const (
	maxHeldBytes = 8 << 20
	heldCost     = 4 << 10
)

// heldPackets are the first packets of flows to VIPs whose gates are closed.
type heldPackets struct {
	ctx  context.Context // ends with the fabric
	end  context.CancelFunc
	size atomic.Int64
	// resuming is held while one of them is sent on, so that a client's first datagrams share one flow.
	resuming sync.Mutex
}

func newHeldPackets() *heldPackets {
	h := &heldPackets{}
	h.ctx, h.end = context.WithCancel(context.Background())
	return h
}

// gateOf returns the gate between a client and a VIP, or nil.
func (f *fabric) gateOf(k *flowKey) *gate.Gate {
	return f.cfg.Gates.Of(f.tables().Services[k.dstAddr()], k.srcAddr())
}

// enterGate passes the gate of a new flow. If that is open, the caller has to leave it. Otherwise the packet waits.
func (f *fabric) enterGate(l *Link, v *vip, k flowKey, p *pkt, h *packet.Info) (_ *gate.Gate, isOpen bool) {
	g := f.gateOf(&k)
	cause := func() string { return "a connection from " + cmp.Or(v.net.PTR[k.srcAddr()], k.srcAddr().String()) }
	if g.Enter(cause) {
		return g, true
	}

	cost := int64(heldCost + len(p.IP))
	if f.held.size.Add(cost) > maxHeldBytes || h.Frag {
		f.held.size.Add(-cost)
		g.Leave()
		f.drop(dropFlows)
		return nil, false
	}

	first := &firstPacket{hdr: p.Vnet, h: *h, ip: slices.Clone(p.IP)}
	go func() {
		defer f.held.size.Add(-cost)
		defer g.Leave()
		if g.Wait(f.held.ctx) == nil {
			f.resume(l, k, first)
		}
	}()
	return nil, false
}

// resume sends on a packet that has waited.
func (f *fabric) resume(l *Link, k flowKey, first *firstPacket) {
	f.held.resuming.Lock()
	defer f.held.resuming.Unlock()

	if f.link(k.srcAddr()) != l {
		return // the client is gone
	}
	w, _ := f.flows.lookup(&k)
	if w == nil {
		first.began = time.Now()
		f.retry(l, k, first)
		return
	}

	t := f.tables()
	v := t.vips[w.vip()]
	if k.tcp() || v == nil {
		return // the client has repeated its SYN
	}
	copied, ok := packet.Copy(first.ip)
	if !ok {
		f.drop(dropNoBuffer)
		return
	}
	p := pkt{Packet: copied}
	defer p.Release()
	p.Vnet = first.hdr
	f.sendOn(l, t, v, w, sentByClient, &p, &first.h)
}
