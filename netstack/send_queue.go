package netstack

import (
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// sendQueueSize is how many packets a sendQueue holds: the largest number of segments in one datagram of the mesh's
// socket (maxSegments there).
const sendQueueSize = 64

// A sendQueue holds small packets of a link for other nodes while the link has more of them. They are encrypted and
// sent together, so a stream of datagrams costs one system call for many. The first packet after a pause does not wait.
// Only the link's reader uses the queue.
type sendQueue struct {
	port *meshPort
	busy bool // the reader has got a packet since it last slept
	pkts []pkt
	read int // frames that the reader has got since the first of pkts; a large one counts as several
}

// add keeps a packet until the next flush. It returns false if the packet must be sent at once.
func (q *sendQueue) add(p *pkt) bool {
	if !q.busy || len(p.IP) > packet.SmallSize || p.Vnet.GSO() != unix.VIRTIO_NET_HDR_GSO_NONE {
		q.busy = true
		q.flush()
		return false
	}
	small, ok := p.TakeSmall() // the reader keeps its large buffer
	if !ok {
		return false
	}
	q.pkts = append(q.pkts, pkt{Packet: small, mtu: p.mtu})
	if len(q.pkts) == sendQueueSize {
		q.flush()
	}
	return true
}

// flush sends all packets.
func (q *sendQueue) flush() {
	if len(q.pkts) > 0 {
		q.port.sendAll(q.pkts)
		q.pkts, q.read = q.pkts[:0], 0
	}
}

// count records that the reader has handled a frame of n bytes, whatever its destination, and flushes the queue after
// about sendQueueSize frames. So queued packets do not wait long on a link that is busy with other traffic.
func (q *sendQueue) count(n int) {
	if len(q.pkts) == 0 {
		return
	}
	q.read += 1 + n/packet.SmallSize
	if q.read >= sendQueueSize {
		q.flush()
	}
}

// idle flushes the queue when the link has no more packets, so that the next packet is sent at once.
func (q *sendQueue) idle() {
	q.flush()
	q.busy = false
}
