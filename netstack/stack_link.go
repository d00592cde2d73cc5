package netstack

import (
	"net/netip"
	"sync"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/meshswarm/meshswarm/netstack/backlog"
	"github.com/meshswarm/meshswarm/netstack/packet"
	"github.com/meshswarm/meshswarm/netstack/vnet"
)

// stackLink is the link endpoint of the stack's NIC. Packets pass it with their virtio-net header, so a connection's
// 64 KiB segment reaches the task's link in one write. The goroutine that has a packet carries it through, both ways,
// except for backlogs.
type stackLink struct {
	vnet.Endpoint
	out func([]packet.Packet) // borrows the packets
	// toTask, which may be nil, writes a super-packet of n bytes straight from gVisor's buffers. The first part has its
	// headers. If it returns false, out gets a copy.
	toTask func(hdr packet.VnetHeader, parts [][]byte, n int) bool
	// isTask, which may be nil, reports whether an address is that of a task of this node.
	isTask func(netip.Addr) bool
	// backlogs queue packets for tasks, by their connection's hash. A full super-packet is part of a long stream, so
	// its sender goes on to read the next while another processor writes it. Later packets must not overtake it.
	backlogs [8]backlog.Queue
	acks     delayedAcks
	windows  *shrunkWindows
}

// fullSuperPacket is the size in bytes above which a super-packet counts as full.
const fullSuperPacket = 60 << 10

var (
	_ stack.LinkEndpoint = (*stackLink)(nil)
	_ stack.GSOEndpoint  = (*stackLink)(nil)
)

// WritePackets implements stack.LinkWriter.
func (l *stackLink) WritePackets(list stack.PacketBufferList) (int, tcpip.Error) {
	for _, pb := range list.AsSlice() {
		l.windows.fitAck(pb)
		if l.delayAck(pb) {
			continue
		}
		b := &l.backlogs[pb.Hash%uint32(len(l.backlogs))]
		belongsInBacklog := pb.Size() > fullSuperPacket || b.Busy()
		if belongsInBacklog && l.isTask != nil && l.isTask(packet.Dst(pb.NetworkHeader().Slice())) {
			b.Push(pb, l.write)
		} else {
			l.write(pb)
		}
	}
	return list.Len(), nil
}

// Wait implements stack.NetworkLinkEndpoint.
func (l *stackLink) Wait() {
	l.acks.close()
	for i := range l.backlogs {
		l.backlogs[i].Wait()
	}
}

// linkWrite has what a write needs, which would otherwise be allocated each time.
type linkWrite struct {
	pkts  [1]packet.Packet
	parts [4][]byte
}

var linkWrites = sync.Pool{New: func() any { return new(linkWrite) }}

// canSkipCopy reports whether toTask can write a packet straight from its parts.
func canSkipCopy(hdr packet.VnetHeader, parts [][]byte) bool {
	super := hdr.GSO() != unix.VIRTIO_NET_HDR_GSO_NONE
	return super && len(parts) <= packet.MaxParts && len(parts[0]) >= int(hdr.HdrLen)
}

// write passes a packet of the stack to the fabric. If no buffer is free, the packet is dropped, as in a full queue.
func (l *stackLink) write(pb *stack.PacketBuffer) {
	w := linkWrites.Get().(*linkWrite)
	defer func() {
		*w = linkWrite{}
		linkWrites.Put(w)
	}()
	hdr := vnet.Header(pb)
	parts := vnet.AppendParts(w.parts[:0], pb)
	if canSkipCopy(hdr, parts) && l.toTask != nil && l.toTask(hdr, parts, pb.Size()) {
		return
	}
	p, ok := packet.New(pb.Size())
	if !ok {
		return
	}
	n := 0
	for _, b := range parts {
		n += copy(p.IP[n:], b)
	}
	p.Vnet = hdr
	w.pkts[0] = p
	l.out(w.pkts[:])
	packet.ReleaseAll(w.pkts[:])
}
