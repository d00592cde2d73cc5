package netstack

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// The first byte of a frame between two processes says what follows. Unknown kinds are ignored.
const (
	framePacket = 1 // a virtio-net header and an IP packet
	frameGone   = 2 // to the old process: an address (netip.Addr.MarshalBinary) of a task that has left the tables
)

const (
	// pipePatience is how long a packet waits for room in the socket. After that the reader counts as stalled, and
	// packets are dropped at once until it has room again.
	pipePatience = 100 * time.Millisecond
	// pipeBuffer is the requested size of the socket's buffer. The kernel limits it.
	pipeBuffer = 4 << 20
)

// packetPipe carries the packets of an old process's stack to and from the fabric of the new one.
type packetPipe struct {
	conn    *net.UnixConn
	stalled atomic.Bool
}

// write sends a packet, which it borrows.
func (p *packetPipe) write(pkt *packet.Packet) {
	frame := pkt.Frame(1 + packet.VnetLen)[:1+packet.VnetLen+len(pkt.IP)]
	frame[0] = framePacket
	pkt.Vnet.Encode(frame[1:])
	p.writeFrame(frame)
}

func (p *packetPipe) writeFrame(frame []byte) {
	raw, err := p.conn.SyscallConn()
	if err != nil {
		return
	}
	if raw.Control(func(fd uintptr) { err = unix.Send(int(fd), frame, unix.MSG_NOSIGNAL) }) != nil {
		return
	}
	if errors.Is(err, unix.EAGAIN) && !p.stalled.Load() {
		_ = p.conn.SetWriteDeadline(time.Now().Add(pipePatience))
		_, err = p.conn.Write(frame)
	}
	p.stalled.Store(errors.Is(err, unix.EAGAIN) || errors.Is(err, os.ErrDeadlineExceeded))
}

// read lends each packet to deliver, and passes addresses to gone, until the socket ends.
func (p *packetPipe) read(deliver func([]packet.Packet), gone func(netip.Addr)) error {
	_ = p.conn.SetWriteBuffer(pipeBuffer)
	buf := make([]byte, 1+packet.VnetLen+packet.MaxSize)
	var one [1]packet.Packet
	for {
		n, err := p.conn.Read(buf)
		if errors.Is(err, io.EOF) { // Linux may report the end just before the last packets, which are not sent again
			n, err = p.conn.Read(buf)
		}
		var task netip.Addr
		switch {
		case err != nil || n == 0:
			return err
		case buf[0] == framePacket && n > 1+packet.VnetLen:
			var ok bool
			if one[0], ok = packet.Copy(buf[1+packet.VnetLen : n]); ok {
				one[0].Vnet.Decode(buf[1:])
				deliver(one[:])
				one[0].Release()
			}
		case buf[0] == frameGone && task.UnmarshalBinary(buf[1:n]) == nil:
			gone(task)
		}
	}
}

// successor is the process that has taken over, as the old one sees it.
type successor struct {
	packetPipe
	// moved holds the flows that were handed over to it.
	moved  Handover
	probes linkProbes
	// ended is closed when the successor has gone. dnsEnded is closed when this process answers no more DNS queries.
	ended    chan struct{}
	dnsEnded <-chan struct{}
}

// run feeds the stack until the socket is closed. It ends the connections of tasks that are gone, as new tables would.
func (s *successor) run(r *proxyRun) {
	defer close(s.ended)
	// Only the reading ends with Run: the resets of the last connections still have to leave.
	defer context.AfterFunc(r.ctx, func() { _ = s.conn.SetReadDeadline(time.Unix(1, 0)) })()
	deliver := func(one []packet.Packet) {
		if !s.probes.receive(&one[0]) {
			r.proxy.inject(one)
		}
	}
	_ = s.read(deliver, func(task netip.Addr) {
		s.probes.taskGone(task)
		r.publish.flows.retain(func(k backendKey) bool { return k.task != task })
		r.publish.peer.flows.retain(func(k taskPort) bool { return k.addr.Addr() != task })
		r.egress.flows.retain(func(f egressFlow) bool { return f.task != task })
		r.egress.udp.endIf(func(m *udpMapping) bool { return m.task.Addr() == task })
	})
}
