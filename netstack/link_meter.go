package netstack

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

const (
	// meterBits sets how many connections a meter knows at a time.
	meterBits = 7
	// meterPeers is how many peers it knows.
	meterPeers = 32
	// meterBatch is after how many packets a reader that never sleeps publishes its counts.
	meterBatch = 64
	// maxReset is the size of the largest TCP packet without data.
	maxReset = header.IPv6MinimumSize + header.TCPHeaderMaximumSize
)

// A meter counts the traffic of a link, for its task and for each Pair of client and server services. It learns nearly
// everything from the packets that the task sends, so only the link's reader has state, which needs no lock. The other
// direction of a pair is counted by the link of the other task.
type meter struct {
	task counters

	// conns caches the connections that have sent most recently; it is nil before the first packet. An evicted
	// connection only loses its sequence number, so at worst a retransmission goes uncounted.
	conns *[1 << meterBits]meteredConn
	// peers saves the look-ups in the tables for a connection that is not in conns.
	peers *[meterPeers]meteredPeer
	// served are ports at which the task has accepted connections, dialled ports to which it has opened some.
	served, dialled portSet

	// Counts that are not flushed yet: packets, their bytes, and the data of one direction of one pair.
	packets, bytes, data int
	pair                 *counters
	fromClient           bool
}

// meteredConn is a TCP connection or a UDP flow, as far as the task sends on it.
type meteredConn struct {
	key  uint64 // both ports, and the last four bytes of the destination
	pair *counters
	next uint32 // the first sequence number that was not sent yet
	// began is when the only SYN was sent, in microseconds; 0 after the handshake.
	began                 uint32
	udp, client, resolved bool
	// published: the peer is the client of a published port, whose data the proxy counts.
	published bool
}

// meteredPeer caches the pair for all connections with one address in which the task has the same role.
type meteredPeer struct {
	addr              netip.Addr
	pair              *counters
	client, published bool
}

// portSet is a lossy set of ports: adding a port may evict another.
type portSet [16]uint16

func (s *portSet) add(port uint16)      { s[port%uint16(len(s))] = port }
func (s *portSet) has(port uint16) bool { return s[port%uint16(len(s))] == port }

// flush publishes what the reader has counted.
func (m *meter) flush() {
	if m.packets > 0 {
		m.task.sent.Add(uint64(m.bytes))
		m.packets, m.bytes = 0, 0
	}
	m.flushData()
}

func (m *meter) flushData() {
	if m.data > 0 {
		m.pair.addData(m.data, m.fromClient)
		m.data = 0
	}
}

// forgetPairs clears the cached pairs, because in new tables an address may belong to another service.
func (m *meter) forgetPairs() {
	if m.conns != nil {
		clear(m.peers[:])
		for i := range m.conns {
			m.conns[i].resolved = false
		}
	}
}

// countSent counts a packet of the task before it is translated. Only the reader calls it.
func (l *Link) countSent(t *tables, ip []byte, h *packet.Info) {
	m := &l.meter
	if m.packets == meterBatch {
		m.flush()
	}
	m.packets++
	m.bytes += len(ip)
	udp := h.Proto == unix.IPPROTO_UDP
	hasPorts := (udp || h.Proto == unix.IPPROTO_TCP) && !h.Later
	if !hasPorts {
		return
	}
	c, known := m.find(ip, h)
	l4 := ip[h.L4:]
	var seq uint32
	data := len(l4) - header.UDPMinimumSize
	if !udp {
		seq = binary.BigEndian.Uint32(l4[4:])
		data = len(l4) - int(l4[12]>>4)*4
	}
	syn := h.Flags&packet.SYN != 0
	portsReused := known && syn && c.next != packet.NextSeq(ip, h) // a SYN that is no retransmission
	if !known || portsReused {
		*c = meteredConn{key: c.key, udp: udp, next: seq, client: m.isClient(t, ip, h)}
	}
	if !c.resolved {
		l.resolve(t, c, ip)
	}
	if data > 0 && !c.published {
		if m.pair != c.pair || m.fromClient != c.client {
			m.flushData()
			m.pair, m.fromClient = c.pair, c.client
		}
		m.data += data
	}
	switch {
	case udp:
	case h.Flags&(packet.SYN|packet.FIN|packet.RST) == 0 && c.began == 0 && seq == c.next:
		c.next += uint32(data)
	default:
		m.follow(c, ip, h, seq)
	}
}

// find returns the cache slot for a packet's connection, and reports whether it already held that connection.
func (m *meter) find(ip []byte, h *packet.Info) (c *meteredConn, known bool) {
	if m.conns == nil {
		// As two statements, this would keep find from being inlined.
		m.conns, m.peers = new([1 << meterBits]meteredConn), new([meterPeers]meteredPeer)
	}
	end := header.IPv4MinimumSize
	if h.V6 {
		end = header.IPv6MinimumSize
	}
	key := uint64(binary.BigEndian.Uint32(ip[end-4:]))<<32 | uint64(h.SrcPort)<<16 | uint64(h.DstPort)
	c = &m.conns[key*0x9e3779b97f4a7c15>>(64-meterBits)]
	known = c.key == key && c.udp == (h.Proto == unix.IPPROTO_UDP)
	c.key = key
	return c, known
}

// isClient reports whether the task has opened the connection of a packet. If neither a handshake nor a VIP shows it,
// the server is the side with the lower port.
func (m *meter) isClient(t *tables, ip []byte, h *packet.Info) bool {
	tcp := h.Proto == unix.IPPROTO_TCP
	switch {
	case h.Flags&(packet.SYN|packet.ACK) == packet.SYN:
		m.dialled.add(h.DstPort)
		return true
	case h.Flags&packet.SYN != 0:
		m.served.add(h.SrcPort)
		return false
	case tcp && (m.served.has(h.SrcPort) || isRefusal(ip)):
		return false
	case tcp && m.dialled.has(h.DstPort):
		return true
	}
	return h.DstPort <= h.SrcPort || t.vips[packet.Dst(ip)] != nil
}

// resolve finds the pair of a connection.
func (l *Link) resolve(t *tables, c *meteredConn, ip []byte) {
	dst := packet.Dst(ip)
	if l.net.Ingress {
		dst = netip.IPv4Unspecified() // all are outside
	}
	b := dst.As16()
	p := &l.meter.peers[b[15]%meterPeers]
	if p.addr != dst || p.client != c.client {
		own := t.Services[ipaddr.Origin(packet.Src(ip))]
		peer := peerService(t, l.net, dst)
		*p = meteredPeer{addr: dst, client: c.client, published: !c.client && peer == ""}
		switch {
		case own == "":
		case c.client:
			p.pair = l.f.pairs.get(Pair{From: own, To: peer})
		case !p.published || l.net.Ingress:
			p.pair = l.f.pairs.get(Pair{From: peer, To: own})
		}
	}
	c.published, c.pair = p.published, p.pair
	c.resolved = true
}

// peerService returns the service of an address, if the tasks of a network may reach it. n may be nil.
func peerService(t *tables, n *network, peer netip.Addr) string {
	if n == nil || n.Ingress || !slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Contains(peer) }) {
		return ""
	}
	return t.Services[peer]
}

// follow counts the connections, refusals, retransmissions and handshakes that a TCP packet shows. The round trip is
// the time from the client's SYN to its next packet, which acknowledges the server's SYN.
func (m *meter) follow(c *meteredConn, ip []byte, h *packet.Info, seq uint32) {
	next := packet.NextSeq(ip, h)
	switch {
	case h.Flags&packet.RST != 0:
		if isRefusal(ip) {
			m.task.addConnection()
			m.task.addRefusal()
		}
		c.began = 0
		return
	case next != seq && int32(seq-c.next) < 0:
		m.task.addRetransmission()
		c.pair.addRetransmission()
		c.began = 0 // the answer could be to either SYN
	case h.Flags&packet.SYN != 0 && c.client:
		c.pair.addConnection()
		c.began = microseconds() | 1
	case h.Flags&packet.SYN != 0:
		m.task.addConnection()
	case c.began != 0:
		took := time.Duration(max(1, int32(microseconds()-c.began))) * time.Microsecond
		m.task.addHandshake(took)
		c.pair.addHandshake(took)
		c.began = 0
	}
	if int32(next-c.next) > 0 {
		c.next = next
	}
}

func microseconds() uint32 { return uint32(time.Since(processStart).Microseconds()) }

// countReceived counts a packet of n bytes to the task. ip may be its first part only. A pair's refusals are counted
// here, at the client, which sees no refusal if another backend of a VIP accepts the connection.
func (l *Link) countReceived(ip []byte, n int) {
	l.meter.task.received.Add(uint64(n))
	if n > maxReset || !isRefusal(ip) {
		return
	}
	t := l.f.tables()
	if own := t.Services[packet.Dst(ip)]; own != "" {
		peer := peerService(t, t.networks[l.cfg.NetworkID], packet.Src(ip))
		l.f.pairs.get(Pair{From: own, To: peer}).addRefusal()
	}
}

// isRefusal reports whether a packet is the reset that answers a SYN: only that one has an acknowledgment and the
// sequence number 0 (RFC 9293 section 3.10.7.1).
func isRefusal(ip []byte) bool {
	if len(ip) < header.IPv4MinimumSize {
		return false
	}
	proto, l4 := ip[9], int(ip[0]&15)*4
	if ip[0]>>4 == 6 {
		proto, l4 = ip[6], header.IPv6MinimumSize
	}
	if proto != unix.IPPROTO_TCP || len(ip) < l4+header.TCPMinimumSize {
		return false
	}
	return ip[l4+header.TCPFlagsOffset] == packet.RST|packet.ACK &&
		binary.BigEndian.Uint32(ip[l4+header.TCPSeqNumOffset:]) == 0
}
