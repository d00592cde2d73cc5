package tasknet

import (
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/rawfile"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/meshswarm/meshswarm/netstack/packet"
	"github.com/meshswarm/meshswarm/netstack/vnet"
)

// writePatience is how long a sender waits for the node to read before it drops its packet.
const writePatience = 20 * time.Millisecond

// link is a device on a socket pair, whose frames are those of a TUN. gVisor's own (fdbased) assumes an Ethernet header
// in the virtio-net header, truncates the largest super-packets, and holds half a megabyte of buffers.
type link struct {
	vnet.Endpoint
	fd    int
	watch *watch
	ids   fragmentIDs
	// stalled is set while the node does not read, as during its restart. Then nobody waits for it.
	stalled atomic.Bool
}

func newLink(d Device, w *watch) *link {
	l := &link{fd: d.FD, watch: w, ids: fragmentIDs{turn: make(chan struct{}, 1)}}
	l.SetMTU(uint32(d.MTU))
	return l
}

// GSOMaxSize implements stack.GSOEndpoint. gVisor subtracts the TCP header from it, but not the IP header.
func (l *link) GSOMaxSize() uint32 { return packet.MaxSize - header.IPv6MinimumSize }

// Wait implements stack.NetworkLinkEndpoint.
func (l *link) Wait() {}

// WritePackets implements stack.LinkWriter. A packet that is dropped counts as written, as in a full queue.
func (l *link) WritePackets(list stack.PacketBufferList) (int, tcpip.Error) {
	for _, pb := range list.AsSlice() {
		if pb.TransportProtocolNumber == header.TCPProtocolNumber {
			l.watch.sent(pb)
		}
		l.ids.number(pb)

		var head [packet.VnetLen]byte
		new(vnet.Header(pb)).Encode(head[:])
		parts := vnet.AppendParts(append(make([][]byte, 0, 8), head[:]), pb)
		if len(parts) > rawfile.MaxIovs {
			whole := pb.ToBuffer()
			parts = append(parts[:1], whole.Flatten())
			whole.Release()
		}
		frame := make([]unix.Iovec, 0, 8)
		for _, b := range parts {
			frame = rawfile.AppendIovecFromBytes(frame, b, len(parts))
		}
		errno := rawfile.NonBlockingWriteIovec(l.fd, frame)
		if errno == unix.EAGAIN && !l.stalled.Load() {
			l.awaitRoom()
			errno = rawfile.NonBlockingWriteIovec(l.fd, frame)
		}
		l.stalled.Store(errno == unix.EAGAIN)
	}
	return list.Len(), nil
}

// awaitRoom waits until the pair takes another packet, at most for writePatience. A signal does not shorten the wait:
// the link would count as stalled, and drop all packets until the node has read one.
func (l *link) awaitRoom() {
	fds := []unix.PollFd{{Fd: int32(l.fd), Events: unix.POLLOUT}}
	until := time.Now().Add(writePatience)
	for left := writePatience; left > 0; left = time.Until(until) {
		_, err := unix.Ppoll(fds, new(unix.NsecToTimespec(left.Nanoseconds())), nil)
		if !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// read passes the node's packets to the stack, until the other end of the pair is closed.
func (l *link) read() {
	frame := make([]byte, packet.VnetLen+packet.MaxSize)
	for {
		n, errno := rawfile.BlockingRead(l.fd, frame)
		if errno != 0 || n == 0 {
			return
		} else if n <= packet.VnetLen {
			continue
		}
		var hdr packet.VnetHeader
		hdr.Decode(frame)
		if ip := frame[packet.VnetLen:n]; hdr.GSO() == unix.VIRTIO_NET_HDR_GSO_UDP_L4 {
			l.deliverDatagrams(hdr, ip)
		} else {
			l.watch.received(ip)
			l.Deliver(ip)
		}
	}
}

// deliverDatagrams splits a super-packet of UDP, which the stack would take for one datagram. It overwrites ip.
func (l *link) deliverDatagrams(hdr packet.VnetHeader, ip []byte) {
	p, ok := packet.Copy(ip)
	if !ok {
		return
	}
	p.Vnet = hdr
	var s packet.Splitter
	for ok := s.Begin(p, packet.MaxSize); ok && s.More(); {
		l.Deliver(ip[:s.Next(ip)])
	}
}
