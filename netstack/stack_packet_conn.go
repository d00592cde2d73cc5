package netstack

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/waiter"
)

// stackPacketConn is a UDP socket of the gVisor stack.
type stackPacketConn struct {
	*gonet.UDPConn
	ip    *ipStack
	ep    tcpip.Endpoint
	wq    *waiter.Queue
	tuple Tuple // without Remote if the socket is not connected
}

func newStackPacketConn(ip *ipStack, wq *waiter.Queue, ep tcpip.Endpoint, tuple Tuple) *stackPacketConn {
	return &stackPacketConn{UDPConn: gonet.NewUDPConn(wq, ep), ip: ip, ep: ep, wq: wq, tuple: tuple}
}

// closeFlow closes the socket of a client's flow. If the task sees that client as a gateway or a stand-in, only the
// port tells it from other clients, so the port is held.
func (c *stackPacketConn) closeFlow(timer *udpTimer) {
	if source := c.tuple.Local.Addr(); mayBeStandIn(source) || c.ip.has(source) {
		c.ip.held.hold(heldAs(c.tuple), timer)
	}
	_ = c.Close()
}

// heldAs returns the key under which a flow's port is held. It is the same for all stand-ins, or datagrams with forged
// senders could fill the node's memory.
func heldAs(t Tuple) Tuple {
	if mayBeStandIn(t.Local.Addr()) {
		t.Local = netip.AddrPortFrom(netip.IPv4Unspecified(), t.Local.Port())
	}

	return t
}

// next waits for a datagram, and returns it in a chunk, which the caller puts back into chunks.
func (c *stackPacketConn) next() (chunk *[]byte, n int, from netip.AddrPort, err error) {
	entry, ready := waiter.NewChannelEntry(waiter.ReadableEvents | waiter.EventHUp | waiter.EventErr)
	c.wq.EventRegister(&entry)
	defer c.wq.EventUnregister(&entry)
	for {
		chunk = chunks.Get().(*[]byte)
		n, from, err = c.tryRead(*chunk)
		if err == nil {
			return chunk, n, from, nil
		}
		chunks.Put(chunk)
		if !errors.Is(err, errWouldBlock) {
			return nil, 0, netip.AddrPort{}, err
		}
		<-ready
	}
}

func (c *stackPacketConn) tryRead(b []byte) (int, netip.AddrPort, error) {
	w := tcpip.SliceWriter(b)
	res, err := c.ep.Read(&w, tcpip.ReadOptions{NeedRemoteAddr: true})
	switch err.(type) {
	case nil:
		return res.Count, netip.AddrPortFrom(res.RemoteAddr.Addr, res.RemoteAddr.Port), nil
	case *tcpip.ErrWouldBlock:
		return 0, netip.AddrPort{}, errWouldBlock
	case *tcpip.ErrClosedForReceive:
		return 0, netip.AddrPort{}, net.ErrClosed
	case *tcpip.ErrConnectionRefused:
		return 0, netip.AddrPort{}, errRefused
	}
	return 0, netip.AddrPort{}, fmt.Errorf("read from the stack: %s", err)
}

// send sends a datagram. to may be invalid if the socket is connected. A datagram is lost if the queue is full, as in
// any network.
func (c *stackPacketConn) send(b []byte, to netip.AddrPort) error {
	if err := c.claimAnswers(); err != nil {
		return err
	}
	var opts tcpip.WriteOptions
	if to.IsValid() {
		opts.To = new(fullAddr(to))
	}
	var r bytes.Reader
	r.Reset(b)
	_, err := c.ep.Write(&r, opts)
	switch err.(type) {
	case nil, *tcpip.ErrWouldBlock, *tcpip.ErrNoBufferSpace:
		return nil
	case *tcpip.ErrConnectionRefused:
		return errRefused
	}
	return fmt.Errorf("send to the stack: %s", err)
}

// claimAnswers makes a connected socket the one that gets its peer's datagrams.
//
// A client that reaches a task through several nodes or ports has a socket for each, all with the same addresses. It
// expects an answer from where it has just sent to, but gVisor delivers to the socket that was connected last.
func (c *stackPacketConn) claimAnswers() error {
	local, remote := c.tuple.Local, c.tuple.Remote
	if !remote.IsValid() || c.ip.udpReceiver(local, remote) == c.ep {
		return nil
	}
	if err := c.ep.Connect(fullAddr(remote)); err != nil {
		return stackError("connect to "+remote.String(), err)
	}
	return nil
}
