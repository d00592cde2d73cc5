// Package meshtest has an in-memory network for package mesh: binds that reach each other through channels.
//
// A Network replaces the internet between any number of meshes. Its Filter may drop datagrams, Faults happen to some of
// them, and Move gives a node another address, as a NAT does when it forgets a mapping. A NAT may stand before a node.
// Trace describes the last packets, for a test that fails.
package meshtest

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.zx2c4.com/wireguard/conn"
)

// queue is how many datagrams can wait for a slow receiver. More are lost.
const queue = 4096

// Network connects binds.
type Network struct {
	mu       sync.Mutex
	binds    map[netip.AddrPort]*Bind
	filter   func(from, to netip.AddrPort, datagram []byte) bool
	delay    time.Duration
	detour   detour
	injector *injector // nil: no faults
	trace    trace
}

// NewNetwork returns an empty network.
func NewNetwork() *Network {
	return &Network{binds: make(map[netip.AddrPort]*Bind), trace: trace{start: time.Now()}}
}

// Filter sets a function that decides for each datagram whether it arrives; nil lets all pass.
func (n *Network) Filter(f func(from, to netip.AddrPort, datagram []byte) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.filter = f
}

// Delay sets how long each datagram takes, as between machines that are far from each other or overloaded.
func (n *Network) Delay(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = d
}

// detour is a slow path to a bind, by a second address.
type detour struct {
	via, to netip.AddrPort
	delay   time.Duration
	taken   bool // the last datagram to the bind used the detour
}

// Detour gives the bind at to a second address, via, through which datagrams take delay longer. The bind answers from
// whichever of the two addresses was used last.
func (n *Network) Detour(via, to netip.AddrPort, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.detour = detour{via: via, to: to, delay: delay}
}

// Bind returns the bind of the node at addr. It listens once it is open.
func (n *Network) Bind(addr netip.AddrPort) *Bind {
	return &Bind{net: n, addr: addr, rx: make(chan datagram, queue)}
}

// Move gives a listening bind another address. Its datagrams come from there, and it receives only those sent there.
func (n *Network) Move(b *Bind, addr netip.AddrPort) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.binds[b.addr] == b {
		delete(n.binds, b.addr)
		n.binds[addr] = b
	}
	b.addr = addr
}

// send delivers a copy of a datagram, unless the filter or a fault prevents it.
func (n *Network) send(from *Bind, to netip.AddrPort, b []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	fate, delay := arrives, n.delay
	if d := &n.detour; to == d.via || to == d.to {
		d.taken = to == d.via
		if d.taken {
			to, delay = d.to, delay+d.delay
		}
	}
	source, dst := n.deliveryLocked(from, to)
	if source == n.detour.to && n.detour.taken {
		source = n.detour.via
	}
	switch {
	case dst == nil:
		fate = lost
	case n.filter != nil && !n.filter(source, to, b):
		fate = lost
	case n.injector != nil:
		fate = n.injector.next()
	}
	n.trace.add(entry{from: source.String(), to: to.String(), fate: fate, datagram: true}, b)
	if fate == lost {
		return
	}
	d := datagram{from: source, data: bytes.Clone(b)}
	switch fate {
	case twice:
		deliver(dst, datagram{from: d.from, data: bytes.Clone(b)}, delay)
	case damaged:
		n.injector.damage(d.data)
	case late:
		delay += n.injector.randomDelay()
	}
	deliver(dst, d, delay)
}

func deliver(to *Bind, d datagram, delay time.Duration) {
	if delay > 0 {
		time.AfterFunc(delay, func() { to.enqueue(d) })
		return
	}
	to.enqueue(d)
}

// Forge delivers a datagram with a forged source address.
func (n *Network) Forge(from, to netip.AddrPort, b []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if dst := n.binds[to]; dst != nil {
		dst.enqueue(datagram{from: from, data: append([]byte(nil), b...)})
	}
}

func (b *Bind) enqueue(d datagram) {
	select {
	case b.rx <- d:
	default:
	}
}

type datagram struct {
	from netip.AddrPort
	data []byte
}

// Bind is a conn.Bind on a Network.
type Bind struct {
	net  *Network
	addr netip.AddrPort
	nat  *NAT // nil: none
	rx   chan datagram

	mu     sync.Mutex
	closed chan struct{} // nil while not open
}

var _ conn.Bind = (*Bind)(nil)

// Open makes the bind reachable.
func (b *Bind) Open(uint16) ([]conn.ReceiveFunc, uint16, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed != nil {
		return nil, 0, conn.ErrBindAlreadyOpen
	}
	b.net.mu.Lock()
	defer b.net.mu.Unlock()
	if b.net.binds[b.addr] != nil {
		return nil, 0, fmt.Errorf("listen on %s: address already in use", b.addr)
	}
	b.net.binds[b.addr] = b
	closed := make(chan struct{})
	b.closed = closed
	receive := func(bufs [][]byte, sizes []int, eps []conn.Endpoint) (int, error) {
		select {
		case <-closed:
			return 0, net.ErrClosed
		case d := <-b.rx:
			copy(bufs[0], d.data)
			sizes[0], eps[0] = len(d.data), Endpoint(d.from)
			return 1, nil
		}
	}
	return []conn.ReceiveFunc{receive}, b.addr.Port(), nil
}

// Close stops listening. All receivers return.
func (b *Bind) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed == nil {
		return nil
	}
	close(b.closed)
	b.closed = nil
	b.net.mu.Lock()
	defer b.net.mu.Unlock()
	if b.net.binds[b.addr] == b {
		delete(b.net.binds, b.addr)
	}
	return nil
}

// SetMark does nothing.
func (b *Bind) SetMark(uint32) error { return nil }

// BatchSize returns 1.
func (b *Bind) BatchSize() int { return 1 }

// Send sends datagrams. Like UDP, it does not report whether they arrive.
func (b *Bind) Send(bufs [][]byte, ep conn.Endpoint) error {
	to, ok := ep.(Endpoint)
	if !ok {
		return conn.ErrWrongEndpointType
	}
	for _, d := range bufs {
		b.net.send(b, netip.AddrPort(to), d)
	}
	return nil
}

// ParseEndpoint parses address:port.
func (b *Bind) ParseEndpoint(s string) (conn.Endpoint, error) {
	a, err := netip.ParseAddrPort(s)
	return Endpoint(a), err
}

// Endpoint is an address on a Network.
type Endpoint netip.AddrPort

// ClearSrc does nothing.
func (e Endpoint) ClearSrc() {}

// SrcToString returns nothing.
func (e Endpoint) SrcToString() string { return "" }

// SrcIP returns nothing.
func (e Endpoint) SrcIP() netip.Addr { return netip.Addr{} }

// DstToString returns address:port.
func (e Endpoint) DstToString() string { return netip.AddrPort(e).String() }

// DstIP returns the address.
func (e Endpoint) DstIP() netip.Addr { return netip.AddrPort(e).Addr() }

// DstToBytes returns the address in bytes.
func (e Endpoint) DstToBytes() []byte {
	b, _ := netip.AddrPort(e).MarshalBinary()
	return b
}
