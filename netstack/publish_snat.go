package netstack

import (
	"net"
	"net/netip"
)

// sendFromPort sends a task's datagram to the outside from the port at which the task is published. So the receiver,
// and the NAT in front of it, see the address that they know, as a SIP phone expects of the server it registered with.
// sendFromPort returns false if the task's port is not published, or if the receiver has a flow to another task.
func (p *publisher) sendFromPort(task, to netip.AddrPort, payload []byte) bool {
	key, ok := p.state.Load().tasks[taskPort{"udp", task}]
	if !ok {
		return false
	}
	c := udpClient{port: key, client: to}
	f := p.udp.findLatest(c)
	if f == nil || f.task != task || f.socket.closed() {
		f = p.flowFrom(c, task)
	}
	if f == nil || f.task != task {
		return false
	}
	f.timer.reply()
	f.socket.reply(payload, f.client)
	return true
}

// flowFrom finds or opens the flow through which a task sends to a client. It returns nil if there can be none.
func (p *publisher) flowFrom(c udpClient, task netip.AddrPort) *udpFlow {
	p.mu.Lock()
	port := p.ports[c.port]
	var s *udpSocket
	if port != nil {
		s = port.sourceSocket(&c)
	}
	p.mu.Unlock()
	if s == nil {
		return nil
	}
	f := p.udp.find(c)
	if f != nil && f.socket != s { // as in forward
		p.udp.end(f)
		f = nil
	}
	if f == nil {
		f = port.openFrom(s, c, task)
	}
	return f
}

// sourceSocket returns the socket from which the port sends to a client, and sets c.local to its address. It prefers
// the socket that the client has used, then a socket that can reach the client, and returns nil if there is neither.
// The caller holds publisher.mu.
func (p *publishedPort) sourceSocket(c *udpClient) *udpSocket {
	var first *udpSocket
	to := c.client.Addr()
	for _, l := range p.open {
		c.local = l.udp.local
		if l.udp.any {
			c.local = sourceAddrTo(c.client)
			return l.udp
		}
		if p.pub.udp.find(*c) != nil {
			return l.udp
		}
		if first == nil && c.local.Is4() == to.Is4() && c.local.IsLoopback() == to.IsLoopback() {
			first = l.udp
		}
	}
	if first != nil {
		c.local = first.local
	}
	return first
}

// openFrom opens the flow of a client to which the task sends first.
func (p *publishedPort) openFrom(s *udpSocket, c udpClient, task netip.AddrPort) *udpFlow {
	for _, b := range p.table.Load().all {
		if b.Addr != task.Addr() && b.Addr6 != task.Addr() {
			continue
		}
		conn, err := p.pub.openTaskUDP(c.client, task)
		if err != nil {
			return nil
		}
		f := &udpFlow{client: c, socket: s, backend: b, task: task, conn: conn, outbound: true}
		if !p.pub.addUDP(f) {
			return nil
		}
		return f
	}
	return nil
}

// sourceAddrTo returns the address from which this host sends to another, or the zero Addr if there is no route.
func sourceAddrTo(to netip.AddrPort) netip.Addr {
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to)) // sends nothing
	if err != nil {
		return netip.Addr{}
	}
	defer c.Close()
	return c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}
