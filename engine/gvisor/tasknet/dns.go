package tasknet

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"gvisor.dev/gvisor/pkg/rawfile"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/ports"
	"gvisor.dev/gvisor/pkg/waiter"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

const (
	dnsBacklog = 128
	// dnsIdle is how long a connection may wait for its client, or for the node's reply.
	dnsIdle = 30 * time.Second
)

// serveDNS relays the queries at 127.0.0.11 to the node and its replies back, over a socket pair for each protocol. A
// query is dropped when its pair is full, and the client asks again.
func (n *Network) serveDNS(udpPair, tcpPair int) error {
	var udpQueue, tcpQueue waiter.Queue
	udp, err := n.openDNS(header.UDPProtocolNumber, &udpQueue)
	if err != nil {
		return fmt.Errorf("open UDP %s:53: %s", sandbox.DNSAddr, err)
	}
	tcp, err := n.openDNS(header.TCPProtocolNumber, &tcpQueue)
	if err == nil {
		err = tcp.Listen(dnsBacklog)
	}
	if err != nil {
		return fmt.Errorf("open TCP %s:53: %s", sandbox.DNSAddr, err)
	}
	go relayUDP(gonet.NewUDPConn(&udpQueue, udp), udpPair)
	go relayTCP(gonet.NewTCPListener(n.stack, &tcpQueue, tcp), tcpPair)
	return nil
}

// openDNS binds a socket, and gives up its reservation of the port, so that the task can have a name server at
// 0.0.0.0:53. The stack delivers a packet to the socket with the more specific address. The socket is never closed.
func (n *Network) openDNS(p tcpip.TransportProtocolNumber, q *waiter.Queue) (tcpip.Endpoint, tcpip.Error) {
	e, err := n.stack.NewEndpoint(p, header.IPv4ProtocolNumber, q)
	if err != nil {
		return nil, err
	}

	// Accepted connections reserve the port again, and inherit this option.
	isTCP := p == header.TCPProtocolNumber
	e.SocketOptions().SetReuseAddress(isTCP)
	at := netip.AddrPortFrom(netip.MustParseAddr(sandbox.DNSAddr), 53)
	if err := e.Bind(tcpip.FullAddress{Addr: at.Addr(), Port: at.Port()}); err != nil {
		return nil, err
	}

	n.stack.ReleasePort(ports.Reservation{
		Networks:  []tcpip.NetworkProtocolNumber{header.IPv4ProtocolNumber},
		Transport: p,
		Local:     at,
		Flags:     ports.Flags{TupleOnly: isTCP},
	})
	return e, nil
}

// ask sends a client's query to the node.
func ask(pair int, from netip.AddrPort, query ...[]byte) {
	head, _ := from.MarshalBinary() // never fails
	_ = rawfile.NonBlockingWrite(pair, slices.Concat(append([][]byte{head}, query...)...))
}

// replies yields the node's replies with their clients, until the pair is closed.
func replies(pair int) func(yield func(netip.AddrPort, []byte) bool) {
	return func(yield func(netip.AddrPort, []byte) bool) {
		for b := make([]byte, sandbox.DNSHeaderLen+2+math.MaxUint16); ; {
			n, errno := rawfile.BlockingRead(pair, b)
			if errno != 0 || n < sandbox.DNSHeaderLen {
				return
			}
			var to netip.AddrPort
			if err := to.UnmarshalBinary(b[:sandbox.DNSHeaderLen]); err != nil {
				return
			}
			if !yield(to, b[sandbox.DNSHeaderLen:n]) {
				return
			}
		}
	}
}

func relayUDP(c *gonet.UDPConn, pair int) {
	go func() {
		for to, reply := range replies(pair) {
			_, _ = c.WriteTo(reply, net.UDPAddrFromAddrPort(to))
		}
	}()
	for b := make([]byte, 4096); ; {
		n, from, err := c.ReadFrom(b)
		if err != nil {
			return
		}
		ask(pair, from.(*net.UDPAddr).AddrPort(), b[:n])
	}
}

func relayTCP(ln net.Listener, pair int) {
	var waiting sync.Map // a client's address to the channel for its reply
	go func() {
		for to, reply := range replies(pair) {
			if answer, ok := waiting.LoadAndDelete(to); ok {
				answer.(chan []byte) <- slices.Clone(reply)
			}
		}
	}()
	for {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		go func() {
			defer c.Close()
			for exchange(c, pair, &waiting) {
			}
		}()
	}
}

// exchange relays one query of a connection and its reply, and reports whether another may follow.
func exchange(c net.Conn, pair int, waiting *sync.Map) bool {
	_ = c.SetDeadline(time.Now().Add(dnsIdle))
	var size [2]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return false
	}
	query := make([]byte, binary.BigEndian.Uint16(size[:]))
	from, ok := c.RemoteAddr().(*net.TCPAddr)
	if _, err := io.ReadFull(c, query); err != nil || !ok {
		return false
	}
	answer := make(chan []byte, 1)
	waiting.Store(from.AddrPort(), answer)
	defer waiting.CompareAndDelete(from.AddrPort(), answer)
	ask(pair, from.AddrPort(), size[:], query)
	select {
	case reply := <-answer:
		_, err := c.Write(reply)
		return err == nil
	case <-time.After(dnsIdle):
		return false
	}
}
