// Package vnet connects a gVisor TCP/IP stack to a link whose packets have a virtio-net header. It serves the node's
// own stack (netstack), and a task's stack on a machine without namespaces (engine/gvisor/tasknet).
package vnet

import (
	"sync"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/header/parse"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// Endpoint is a stack.LinkEndpoint for IP packets and super-packets, except for WritePackets and Wait.
//
// It claims RX checksum offload, because a packet of a local task may have a partial checksum, and one from another
// node was authenticated. It does not claim TX checksum offload: gVisor only sets the virtio-net fields for GSO
// segments, so a SYN would leave without a checksum.
type Endpoint struct {
	noLinkLayer
	// Bypass, unless it is zero, is the ID of the endpoint's NIC. Segments of established TCP connections then bypass
	// the stack's IPv4 layer. The NIC must be promiscuous, the stack must have no filter, and the caller of Deliver
	// must check the addresses.
	Bypass tcpip.NICID

	mu         sync.RWMutex
	mtu        uint32
	dispatcher stack.NetworkDispatcher
}

// AppendParts appends the bytes of a packet to parts.
func AppendParts(parts [][]byte, pb *stack.PacketBuffer) [][]byte {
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

// Header returns the virtio-net header of a packet that the stack sends.
func Header(pb *stack.PacketBuffer) packet.VnetHeader {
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

// Deliver passes an IP packet to the stack, which copies it.
func (l *Endpoint) Deliver(ip []byte) {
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
	defer pb.DecRef()
	transport, ok := d.(stack.TransportDispatcher)
	if !ok || l.Bypass == 0 || !isPlainSegment(ip) {
		d.DeliverNetworkPacket(proto, pb)
	} else if parse.IPv4(pb) && parse.TCP(pb) {
		pb.NICID, pb.RXChecksumValidated = l.Bypass, true
		transport.DeliverTransportPacket(header.TCPProtocolNumber, pb)
	}
}

// isPlainSegment reports whether ip is a whole IPv4 packet without options that only has data or an acknowledgement.
func isPlainSegment(ip header.IPv4) bool {
	const versionAndLength = 0x45
	if len(ip) < header.IPv4MinimumSize+header.TCPMinimumSize || ip[0] != versionAndLength {
		return false
	}
	whole := int(ip.TotalLength()) == len(ip) && !ip.More() && ip.FragmentOffset() == 0
	if !whole || ip.TransportProtocol() != header.TCPProtocolNumber {
		return false
	}
	return header.TCP(ip[header.IPv4MinimumSize:]).Flags()&^header.TCPFlagPsh == header.TCPFlagAck
}

// copyForStack copies a packet. The headers of a TCP super-packet get a buffer of their own, because gVisor later
// copies the whole buffer that contains the IP header.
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
func (l *Endpoint) MTU() uint32 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mtu
}

// SetMTU implements stack.NetworkLinkEndpoint.
func (l *Endpoint) SetMTU(mtu uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mtu = mtu
}

// Attach implements stack.NetworkLinkEndpoint.
func (l *Endpoint) Attach(d stack.NetworkDispatcher) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dispatcher = d
}

// IsAttached implements stack.NetworkLinkEndpoint.
func (l *Endpoint) IsAttached() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.dispatcher != nil
}

// Capabilities implements stack.NetworkLinkEndpoint.
func (l *Endpoint) Capabilities() stack.LinkEndpointCapabilities {
	return stack.CapabilityRXChecksumOffload
}

// GSOMaxSize implements stack.GSOEndpoint.
func (l *Endpoint) GSOMaxSize() uint32 { return packet.MaxSize }

// SupportedGSO implements stack.GSOEndpoint.
func (l *Endpoint) SupportedGSO() stack.SupportedGSO { return stack.HostGSOSupported }

// noLinkLayer is the rest of stack.LinkEndpoint, which has nothing to do.
type noLinkLayer struct{}

func (noLinkLayer) MaxHeaderLength() uint16                 { return 0 }
func (noLinkLayer) LinkAddress() tcpip.LinkAddress          { return "" }
func (noLinkLayer) SetLinkAddress(tcpip.LinkAddress)        {}
func (noLinkLayer) ARPHardwareType() header.ARPHardwareType { return header.ARPHardwareNone }
func (noLinkLayer) AddHeader(*stack.PacketBuffer)           {}
func (noLinkLayer) ParseHeader(*stack.PacketBuffer) bool    { return true }
func (noLinkLayer) Close()                                  {}
func (noLinkLayer) SetOnCloseAction(func())                 {}
