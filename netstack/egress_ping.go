package netstack

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

const (
	maxTaskPings = 32
	maxPings     = 512
	pingIdle     = 10 * time.Second
)

// pinger carries echo requests to the outside through the host's ICMP sockets (openPing). Each run of ping gets its own
// socket, identified by source, destination and identifier.
type pinger struct {
	run   *proxyRun
	open  func(dst netip.Addr) (net.Conn, error)
	limit *connLimit
	once  sync.Once // the log line if the host allows no such sockets

	mu    sync.Mutex
	ended bool
	flows map[pingKey]net.Conn
}

type pingKey struct {
	src, dst netip.Addr
	ident    uint16
}

func newPinger(run *proxyRun) *pinger {
	return &pinger{
		run:   run,
		open:  openPing,
		limit: newConnLimit(maxTaskPings, maxPings),
		flows: make(map[pingKey]net.Conn),
	}
}

// handleICMP forwards the echo requests that reach the stack. It leaves those for the stack's own addresses to gVisor.
func (e *egressProxy) handleICMP(id stack.TransportEndpointID, pkt *stack.PacketBuffer) bool {
	src, dst := id.Remote.Addr(), id.Local.Addr()
	if !src.IsValid() || !dst.IsValid() {
		net := pkt.Network()
		src = net.SourceAddress()
		dst = net.DestinationAddress()
	}
	if e.ip.has(dst) {
		return false
	}
	view := stack.PayloadSince(pkt.TransportHeader())
	defer view.Release()
	msg := view.AsSlice()
	if len(msg) < header.ICMPv4MinimumSize || msg[0] != echoRequest(dst) {
		return true
	}
	key := pingKey{src, dst, binary.BigEndian.Uint16(msg[4:])}
	switch v := e.admit(src, netip.AddrPortFrom(dst, 0), "icmp", firewall.Pass{}); {
	case v.unlisted:
		e.run.sendProhibited(key, msg)
	case v.allows():
		e.pings.send(key, msg)
	}
	return true
}

func echoRequest(a netip.Addr) byte {
	if a.Is4() {
		return byte(header.ICMPv4Echo)
	}
	return byte(header.ICMPv6EchoRequest)
}

// send passes an echo request on. It does not block, and does not keep msg.
func (p *pinger) send(key pingKey, msg []byte) {
	p.mu.Lock()
	c := p.flows[key]
	p.mu.Unlock()
	if c == nil {
		c = p.begin(key, msg)
		if c == nil {
			return
		}
	}
	_ = c.SetReadDeadline(time.Now().Add(pingIdle))
	_, _ = c.Write(msg) // the kernel sets its own identifier and checksum
}

// begin opens the flow of key. One goroutine handles the packets of a task, so begin is never called twice at once for
// a key.
func (p *pinger) begin(key pingKey, msg []byte) net.Conn {
	if !p.limit.Acquire(key.src) {
		return nil
	}
	c, err := p.open(key.dst)
	if err != nil {
		p.limit.Release(key.src)
		p.refuse(key, msg, err)
		return nil
	}
	p.mu.Lock()
	started := !p.ended && p.run.spawn(func() { p.receive(key, c) })
	if started {
		p.flows[key] = c
	}
	p.mu.Unlock()
	if !started {
		_ = c.Close()
		p.limit.Release(key.src)
		return nil
	}
	return c
}

// receive passes replies to the task until there was no request for pingIdle.
func (p *pinger) receive(key pingKey, c net.Conn) {
	defer p.limit.Release(key.src)
	for {
		chunk, n, err := readDatagram(c)
		if err != nil {
			break
		}
		if msg := (*chunk)[:n]; n >= header.ICMPv4MinimumSize {
			binary.BigEndian.PutUint16(msg[4:], key.ident)
			p.run.sendICMP(key.dst, key.src, msg)
		}
		chunks.Put(chunk)
	}
	p.mu.Lock()
	delete(p.flows, key)
	p.mu.Unlock()
	_ = c.Close()
}

func (p *pinger) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = true
	for _, c := range p.flows {
		_ = c.Close()
	}
}

// refuse answers with "administratively prohibited", which ping prints, and logs the reason once.
func (p *pinger) refuse(key pingKey, msg []byte, err error) {
	p.once.Do(func() {
		p.run.proxy.log.Warn(
			"tasks cannot ping the outside: let this user's group open ping sockets (sysctl net.ipv4.ping_group_range)",
			"err", err)
	})
	p.run.sendProhibited(key, msg)
}

// sendProhibited sends the ICMP error of a router that filters (RFC 1812 section 5.2.7.1, RFC 4443 section 3.1).
func (r *proxyRun) sendProhibited(key pingKey, msg []byte) {
	proto := uint8(unix.IPPROTO_ICMP)
	typ, code := uint8(header.ICMPv4DstUnreachable), uint8(header.ICMPv4AdminProhibited)
	if key.src.Is6() {
		proto = unix.IPPROTO_ICMPV6
		typ, code = uint8(header.ICMPv6DstUnreachable), uint8(header.ICMPv6Prohibited)
	}
	body := packet.AppendHeader([]byte{typ, code, 0, 0, 0, 0, 0, 0}, key.src, key.dst, proto, len(msg))
	body = append(body, msg[:header.ICMPv4MinimumSize]...)
	from := gatewayFor(r.proxy.tables(), key.src)
	if !from.IsValid() {
		from = key.dst
	}
	r.sendICMP(from, key.src, body)
}

// sendError passes an ICMP error about a datagram on to the task.
func (r *proxyRun) sendError(task netip.AddrPort, e *icmpError) {
	msg := []byte{e.typ, e.code, 0, 0, 0, 0, 0, 0}
	msg = packet.AppendHeader(msg, task.Addr(), e.to.Addr(), unix.IPPROTO_UDP, header.UDPMinimumSize)
	msg = binary.BigEndian.AppendUint16(msg, task.Port())
	msg = binary.BigEndian.AppendUint16(msg, e.to.Port())
	msg = append(msg, 0, header.UDPMinimumSize, 0, 0)
	r.sendICMP(e.to.Addr(), task.Addr(), msg)
}

// sendUDP sends a datagram from outside to a task.
func (r *proxyRun) sendUDP(from, task netip.AddrPort, payload []byte) {
	if p, ok := packet.NewUDP(from, task, payload); ok {
		r.send(p)
	}
}

// sendICMP sends an ICMP message to a task.
func (r *proxyRun) sendICMP(src, dst netip.Addr, msg []byte) {
	if p, ok := packet.NewICMP(src, dst, msg); ok {
		r.send(p)
	}
}

// send passes a packet to the fabric.
func (r *proxyRun) send(p packet.Packet) {
	pkts := [1]packet.Packet{p}
	r.out(pkts[:])
	pkts[0].Release()
}

// openPing opens an ICMP socket connected to dst. It tries an unprivileged one, which net.ipv4.ping_group_range allows
// to few groups on many hosts, and then a raw one, which needs root.
func openPing(dst netip.Addr) (net.Conn, error) {
	c, err := openPingSocket(dst)
	denied := errors.Is(err, unix.EACCES) || errors.Is(err, unix.EPERM)
	if !denied {
		return c, err
	}
	if raw, rawErr := openRawPing(dst); rawErr == nil {
		return raw, nil
	}
	return nil, err
}

// openPingSocket opens an unprivileged ICMP socket (icmp(7)).
func openPingSocket(dst netip.Addr) (net.Conn, error) {
	family, proto := unix.AF_INET, unix.IPPROTO_ICMP
	var to unix.Sockaddr
	if dst.Is4() {
		to = &unix.SockaddrInet4{Addr: dst.As4()}
	} else {
		family, proto = unix.AF_INET6, unix.IPPROTO_ICMPV6
		to = &unix.SockaddrInet6{Addr: dst.As16()}
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, proto)
	if err != nil {
		return nil, fmt.Errorf("open ICMP socket: %w", err)
	}
	f := os.NewFile(uintptr(fd), "ping")
	defer f.Close()
	if err := unix.Connect(fd, to); err != nil {
		return nil, fmt.Errorf("connect ICMP socket to %s: %w", dst, err)
	}
	c, err := net.FileConn(f)
	if err != nil {
		return nil, fmt.Errorf("use ICMP socket: %w", err)
	}
	return c, nil
}

// rawPing does with a raw socket what the kernel does for an unprivileged one. It sends requests with the socket's own
// identifier, and only returns the replies to them, as ICMP messages.
type rawPing struct {
	*net.IPConn
	ident uint16
	reply byte
}

func openRawPing(dst netip.Addr) (net.Conn, error) {
	network, reply := "ip4:icmp", byte(header.ICMPv4EchoReply)
	if dst.Is6() {
		network, reply = "ip6:ipv6-icmp", byte(header.ICMPv6EchoReply)
	}
	c, err := net.DialIP(network, nil, &net.IPAddr{IP: dst.AsSlice()})
	if err != nil {
		return nil, fmt.Errorf("open raw ICMP socket: %w", err)
	}
	return &rawPing{IPConn: c, ident: uint16(rand.Uint32()), reply: reply}, nil
}

// Write sends an echo request. It does not keep msg. The kernel sets the checksum of ICMPv6.
func (c *rawPing) Write(msg []byte) (int, error) {
	out := append([]byte(nil), msg...)
	binary.BigEndian.PutUint16(out[4:], c.ident)
	out[2], out[3] = 0, 0
	binary.BigEndian.PutUint16(out[2:], ^checksum.Checksum(out, 0))
	return c.IPConn.Write(out)
}

// Read waits for a reply to one of the requests.
func (c *rawPing) Read(b []byte) (int, error) {
	for {
		n, _, err := c.ReadFromIP(b) // without the IP header, which Read would leave
		if err != nil {
			return 0, err
		}
		if n >= header.ICMPv4MinimumSize && b[0] == c.reply && binary.BigEndian.Uint16(b[4:]) == c.ident {
			return n, nil
		}
	}
}

// readDatagram reads a datagram. For a connection of the host it holds no memory while it waits.
func readDatagram(c net.Conn) (*[]byte, int, error) {
	u, ok := c.(*net.UDPConn)
	if !ok {
		chunk := chunks.Get().(*[]byte)
		n, err := c.Read(*chunk)
		if err != nil {
			chunks.Put(chunk)
			return nil, 0, err
		}
		return chunk, n, nil
	}
	return readChunk(u, unix.Read)
}
