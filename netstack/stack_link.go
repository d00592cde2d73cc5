package netstack

import (
	"net/netip"
	"sync"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/meshswarm/meshswarm/netstack/internal/backlog"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// stackLink is the link endpoint of the stack's NIC. Packets pass it with their virtio-net header, so a connection's
// 64 KiB segment reaches the task's link in one write. The goroutine that has a packet carries it through, both ways,
// except for backlogs.
//
// It claims RX checksum offload, because a packet of a local task may have a partial checksum, and one from another
// node was authenticated. It does not claim TX checksum offload: gVisor only sets the virtio-net fields for GSO
// segments, so a SYN would leave without a checksum.
type stackLink struct {
	out func([]packet.Packet) // borrows the packets
	// toTask, which may be nil, writes a super-packet of n bytes straight from gVisor's buffers. The first part has its
	// headers. If it returns false, out gets a copy.
	toTask func(hdr packet.VnetHeader, parts [][]byte, n int) bool
	// isTask, which may be nil, reports whether an address is that of a task of this node.
	isTask func(netip.Addr) bool
	// backlogs have packets for tasks, by their connection's hash. A full super-packet is part of a long stream, so its
	// sender goes on to read the next while another processor writes it. Later packets must not overtake it.
	backlogs [8]backlog.Queue

	mu         sync.RWMutex
	mtu        uint32
	dispatcher stack.NetworkDispatcher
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
		b := &l.backlogs[pb.Hash%uint32(len(l.backlogs))]
		if (pb.Size() > fullSuperPacket || b.Busy()) && l.isTask != nil &&
			l.isTask(packet.Dst(pb.NetworkHeader().Slice())) {
			b.Push(pb, l.write)
		} else {
			l.write(pb)
		}
	}
	return list.Len(), nil
}

// Wait implements stack.NetworkLinkEndpoint.
func (l *stackLink) Wait() {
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

// write sends a packet on. One for which there is no buffer is lost, as in a full queue.
func (l *stackLink) write(pb *stack.PacketBuffer) {
	w := linkWrites.Get().(*linkWrite)
	defer func() {
		*w = linkWrite{}
		linkWrites.Put(w)
	}()
	hdr, parts := vnetHeader(pb), appendParts(w.parts[:0], pb)
	if hdr.GSO() != unix.VIRTIO_NET_HDR_GSO_NONE && l.toTask != nil && len(parts) <= packet.MaxParts &&
		len(parts[0]) >= int(hdr.HdrLen) && l.toTask(hdr, parts, pb.Size()) {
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

// appendParts appends the bytes of a packet to parts.
func appendParts(parts [][]byte, pb *stack.PacketBuffer) [][]byte {
	views, skip := pb.AsViewList()
	for v := views.Front(); v != nil; v = v.Next() {
		b := v.AsSlice()
		if skip < len(b) {
			parts = append(parts, b[skip:])
		}
		skip = max(0, skip-len(b))
	}
	return parts
}

func vnetHeader(pb *stack.PacketBuffer) packet.VnetHeader {
	gso := pb.GSOOptions
	if gso.Type == stack.GSONone || !gso.NeedsCsum {
		return packet.VnetHeader{}
	}
	l3 := len(pb.NetworkHeader().Slice())
	hdr := packet.VnetHeader{
		Flags: unix.VIRTIO_NET_HDR_F_NEEDS_CSUM, CsumStart: uint16(l3), CsumOffset: gso.CsumOffset,
	}
	if pb.Data().Size() > int(gso.MSS) {
		hdr.GSOType = unix.VIRTIO_NET_HDR_GSO_TCPV4
		if gso.Type == stack.GSOTCPv6 {
			hdr.GSOType = unix.VIRTIO_NET_HDR_GSO_TCPV6
		}
		hdr.GSOSize = gso.MSS
		hdr.HdrLen = uint16(l3 + len(pb.TransportHeader().Slice()))
	}
	return hdr
}

// deliver passes an IP packet to the stack, which copies it.
func (l *stackLink) deliver(ip []byte) {
	l.mu.RLock()
	d := l.dispatcher
	l.mu.RUnlock()
	if d == nil || len(ip) == 0 {
		return
	}
	var proto tcpip.NetworkProtocolNumber
	switch ip[0] >> 4 {
	case 4:
		proto = header.IPv4ProtocolNumber
	case 6:
		proto = header.IPv6ProtocolNumber
	default:
		return
	}
	pb := stack.NewPacketBuffer(stack.PacketBufferOptions{Payload: copyForStack(ip)})
	d.DeliverNetworkPacket(proto, pb)
	pb.DecRef()
}

// copyForStack copies a packet. The headers of a TCP super-packet get a buffer of their own, because gVisor copies the
// one with the IP header once more.
func copyForStack(ip []byte) buffer.Buffer {
	headers := 0
	if len(ip) > packet.SmallSize {
		if _, h, ok := packet.Parse(ip); ok && h.Proto == unix.IPPROTO_TCP && !h.Frag {
			headers = h.L4 + int(header.TCP(ip[h.L4:]).DataOffset())
		}
	}
	b := buffer.MakeWithView(buffer.NewViewWithData(ip[headers:]))
	if headers > 0 {
		_ = b.Prepend(buffer.NewViewWithData(ip[:headers])) // it only fails if the first buffer has room in front
	}
	return b
}

// MTU implements stack.NetworkLinkEndpoint.
func (l *stackLink) MTU() uint32 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mtu
}

// SetMTU implements stack.NetworkLinkEndpoint.
func (l *stackLink) SetMTU(mtu uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mtu = mtu
}

// Attach implements stack.NetworkLinkEndpoint.
func (l *stackLink) Attach(d stack.NetworkDispatcher) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dispatcher = d
}

// IsAttached implements stack.NetworkLinkEndpoint.
func (l *stackLink) IsAttached() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.dispatcher != nil
}

// Capabilities implements stack.NetworkLinkEndpoint.
func (l *stackLink) Capabilities() stack.LinkEndpointCapabilities {
	return stack.CapabilityRXChecksumOffload
}

// GSOMaxSize implements stack.GSOEndpoint.
func (l *stackLink) GSOMaxSize() uint32 { return packet.MaxSize }

// SupportedGSO implements stack.GSOEndpoint.
func (l *stackLink) SupportedGSO() stack.SupportedGSO { return stack.HostGSOSupported }

// The rest of stack.LinkEndpoint has nothing to do: there is no link layer.

func (l *stackLink) MaxHeaderLength() uint16                 { return 0 }
func (l *stackLink) LinkAddress() tcpip.LinkAddress          { return "" }
func (l *stackLink) SetLinkAddress(tcpip.LinkAddress)        {}
func (l *stackLink) ARPHardwareType() header.ARPHardwareType { return header.ARPHardwareNone }
func (l *stackLink) AddHeader(*stack.PacketBuffer)           {}
func (l *stackLink) ParseHeader(*stack.PacketBuffer) bool    { return true }
func (l *stackLink) Close()                                  {}
func (l *stackLink) SetOnCloseAction(func())                 {}
