package netstack

import (
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/netstack/packet"
	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

// A linkProbe tells a process that has handed over whether a task's link passes packets.
//
// Only the new process knows whether the task is fenced, which means cut off from the network. It then drops the
// packets of the old stack, but it never sees the data of the old process's kernel sockets. So before such data passes,
// a probe has to make the round trip through the link. The probe is an acknowledgement for no connection, which the
// task's kernel answers with a reset that has the same number (RFC 9293 section 3.10.7.1). Agents of all versions
// forward both packets, because the tuple is listed in Handover.Staying.
type linkProbe struct {
	tuple Tuple
	out   func([]packet.Packet)
	// gone is set when the task has left the tables.
	gone atomic.Bool

	mu             sync.Mutex
	sent, answered uint32        // the highest numbers
	changed        chan struct{} // closed and replaced with each answer
}

// linkProbes holds the probes of a process, by the task's address. The map never changes.
type linkProbes map[netip.Addr]*linkProbe

// startProbes creates a probe for each link that may have kernel connections. Such a link gets no new kernel
// connections afterwards.
func (n *Netstack) startProbes() linkProbes {
	probes, t := linkProbes{}, n.tabs.Load()
	n.fabric.mu.Lock()
	defer n.fabric.mu.Unlock()
	for l := range n.fabric.attached {
		if l.cfg.Sockets.Support != tasksocket.Available {
			continue
		}
		task := l.cfg.Addrs[0]
		gateway := gatewayFor(t, task)
		if !gateway.IsValid() {
			continue
		}
		// Neither the stack nor the task chooses such ports for a connection, and each old process needs its own.
		tuple := Tuple{
			Local:  netip.AddrPortFrom(gateway, uint16(1024+rand.IntN(firstPort-1024))),
			Remote: netip.AddrPortFrom(task, uint16(maxSourcePort-rand.IntN(1024))),
		}
		probes[task] = &linkProbe{tuple: tuple, out: n.fromStack, changed: make(chan struct{})}
		l.kernel.probe.Store(probes[task])
	}
	return probes
}

func (all linkProbes) tuples() (list []Tuple) {
	for _, p := range all {
		list = append(list, p.tuple)
	}
	return list
}

// receive consumes a packet to the stack if it answers a probe, and reports whether it did.
func (all linkProbes) receive(pkt *packet.Packet) bool {
	if len(all) == 0 || len(pkt.IP) > maxReset {
		return false
	}
	ip, h, ok := packet.Parse(pkt.IP)
	if !ok || h.Flags&packet.RST == 0 {
		return false
	}
	p := all[packet.Src(ip)]
	if p == nil || tupleOf(ip, &h) != p.tuple {
		return false
	}
	number := binary.BigEndian.Uint32(ip[h.L4+4:])
	p.mu.Lock()
	defer p.mu.Unlock()
	if number <= p.sent && number > p.answered {
		p.answered = number
		close(p.changed)
		p.changed = make(chan struct{})
	}
	return true
}

// taskGone records that a task has left the tables, so that nothing waits for its probe any more.
func (all linkProbes) taskGone(task netip.Addr) {
	if p := all[task]; p != nil {
		p.gone.Store(true)
	}
}

// send sends a probe, and returns its number, which is not 0.
func (p *linkProbe) send() uint32 {
	p.mu.Lock()
	p.sent++
	number := p.sent
	p.mu.Unlock()
	if pkt, ok := packet.NewTCP(p.tuple.Local, p.tuple.Remote, 0, number, packet.ACK); ok {
		pkts := []packet.Packet{pkt}
		p.out(pkts)
		packet.ReleaseAll(pkts)
	}
	return number
}

// await reports whether a probe, or a later one, is answered within a time.
func (p *linkProbe) await(number uint32, limit time.Duration) bool {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		p.mu.Lock()
		answered, changed := p.answered, p.changed
		p.mu.Unlock()
		if answered >= number {
			return true
		}
		select {
		case <-changed:
		case <-timer.C:
			return false
		}
	}
}
