package netstack

import (
	"slices"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// orphansPerTick is how many connections are checked in a second. The answers must fit into a link's queue.
const orphansPerTick = 256

// An orphan is a task's connection that may have ended with the stack of an earlier process. If that process was
// killed, nothing has told the task, and a task that only reads would wait for good.
type orphan struct {
	link *Link
	conn FlowKey
}

// mayBeOrphan reports whether a connection of a task leads to a stack, and not to another task or a VIP.
func mayBeOrphan(t *tables, l *Link, k FlowKey) bool {
	if k.Protocol != "tcp" || !l.owns(k.Client.Addr()) {
		return false
	}
	peer := k.VIP.Addr()
	n := t.networkOf(peer)
	inOwnNetwork := n != nil && n.ID == l.cfg.NetworkID
	return !inOwnNetwork || t.gateways[peer] != nil
}

func (f *fabric) addOrphans(more []orphan) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.orphans = append(f.orphans, more...)
}

// checkOrphans sends the next orphans a segment with a wrong sequence number, which their task answers with an
// acknowledgement. A stack that still has the connection ignores that. Otherwise this node's stack sends a reset.
func (f *fabric) checkOrphans() {
	f.mu.Lock()
	n := min(len(f.orphans), orphansPerTick)
	next := slices.Clone(f.orphans[:n])
	f.orphans = slices.Delete(f.orphans, 0, n)
	f.mu.Unlock()
	for _, o := range next {
		if p, ok := packet.NewTCP(o.conn.VIP, o.conn.Client, 0, 0, packet.ACK); ok {
			o.link.write(&p)
			p.Release()
		}
	}
}
