// Package tasknet is a task's network inside its sentry, on machines without namespaces. It does for gVisor's TCP/IP
// stack what a sandbox does for a network namespace: devices and routes, DNS at 127.0.0.11, and the answers about
// sockets. All of it reaches the node through the sandbox's socket pairs (netstack/sandbox).
//
// After Attach it runs under the sentry's seccomp filter, which allows no new socket or file.
package tasknet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/link/ethernet"
	"gvisor.dev/gvisor/pkg/tcpip/link/loopback"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// Config is a task's side of a sandbox. The numbers are descriptors; without Requests there is only loopback.
type Config struct {
	Devices                  []Device
	DNSUDP, DNSTCP, Requests int
}

// Device is a network interface and its socket pair.
type Device struct {
	sandbox.DeviceSpec
	FD int
}

// Network is the stack of a task. It implements sandbox.TaskStack.
type Network struct {
	stack *stack.Stack
	watch watch
}

// Attach sets up an empty stack, and serves it until the process ends.
func Attach(s *stack.Stack, c Config) (*Network, error) {
	n := &Network{stack: s}
	n.watch.open = n.endpoints
	// RACK can stop a connection for good (netstack/stack.go). The node takes ports from 32768 for those of clients.
	if err := s.SetTransportProtocolOption(tcp.ProtocolNumber, new(tcpip.TCPRecovery(0))); err != nil {
		return nil, fmt.Errorf("configure TCP: %s", err)
	}
	if err := s.SetPortRange(32768, 60999); err != nil {
		return nil, fmt.Errorf("set the range of ports: %s", err)
	}
	routes, err := n.addDevice(s.NextNICID(), ethernet.New(loopback.New()), sandbox.DeviceSpec{
		Name: "lo", Addrs: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/8"), netip.MustParsePrefix("::1/128")},
	})
	if err != nil {
		return nil, err
	}
	var others []tcpip.Route
	for _, d := range c.Devices {
		id, l := s.NextNICID(), newLink(d, &n.watch)
		more, err := n.addDevice(id, l, d.DeviceSpec)
		if err != nil {
			return nil, err
		}
		// gVisor takes the first route whose device has the source address. So a default route for each device does
		// what policy routing does in Linux.
		if d.Default {
			routes = append(routes, more...)
		} else {
			others = append(others, more...)
		}
		go func() {
			l.read()
			_ = s.RemoveNIC(id) // the container has left this network
		}()
	}
	s.SetRouteTable(append(routes, others...))
	if c.Requests == 0 {
		return n, nil
	}
	go sandbox.ServeTask(c.Requests, n)
	return n, n.serveDNS(c.DNSUDP, c.DNSTCP)
}

// addDevice adds an interface with its addresses, and returns its routes.
func (n *Network) addDevice(id tcpip.NICID, e stack.LinkEndpoint, d sandbox.DeviceSpec) ([]tcpip.Route, error) {
	options := stack.NICOptions{Name: d.Name, DeliverLinkPackets: true}
	if err := n.stack.CreateNICWithOptions(id, e, options); err != nil {
		return nil, fmt.Errorf("add the device %s: %s", d.Name, err)
	}
	var routes []tcpip.Route
	for _, p := range d.Addrs {
		address := tcpip.ProtocolAddress{Protocol: protocol(p.Addr()), AddressWithPrefix: p}
		if err := n.stack.AddProtocolAddress(id, address, stack.AddressProperties{}); err != nil {
			return nil, fmt.Errorf("give %s the address %s: %s", d.Name, p, err)
		}
	}
	for _, p := range slices.Concat(d.Addrs, d.Subnets) {
		routes = append(routes, tcpip.Route{Destination: p.Masked(), NIC: id})
	}
	for _, g := range d.Gateways {
		routes = append(routes, tcpip.Route{Destination: netip.PrefixFrom(g, 0).Masked(), Gateway: g, NIC: id})
	}
	return routes, nil
}

func protocol(a netip.Addr) tcpip.NetworkProtocolNumber {
	if a.Is4() {
		return header.IPv4ProtocolNumber
	}
	return header.IPv6ProtocolNumber
}

// endpoints returns the TCP endpoints by their addresses. The stack registers a dual-stack socket twice.
func (n *Network) endpoints() map[sandbox.Socket]*tcp.Endpoint {
	all := map[sandbox.Socket]*tcp.Endpoint{}
	for _, e := range n.stack.RegisteredEndpoints() {
		c, ok := e.(*tcp.Endpoint)
		if !ok {
			continue
		}
		info := c.Info().(*stack.TransportEndpointInfo)
		at := func(a netip.AddrPort) netip.AddrPort {
			ip := a.Addr()
			if !ip.IsValid() && info.NetProto == header.IPv4ProtocolNumber {
				ip = netip.IPv4Unspecified()
			} else if !ip.IsValid() {
				ip = netip.IPv6Unspecified()
			}
			return netip.AddrPortFrom(ip.Unmap(), a.Port())
		}
		all[sandbox.Socket{Local: at(info.ID.Local), Remote: at(info.ID.Remote)}] = c
	}
	return all
}

// TCPSockets implements sandbox.TaskStack.
func (n *Network) TCPSockets() (all []sandbox.TCPSocket) {
	for at, c := range n.endpoints() {
		s := sandbox.TCPSocket{Socket: at, State: uint8(c.EndpointState())}
		if n.watch.describe(&s) && c.EndpointState() == tcp.StateEstablished {
			s.Unsent = s.Unsent || c.Readiness(waiter.WritableEvents) == 0 // behind a closed window
		}
		all = append(all, s)
	}
	return all
}

// Dial implements sandbox.TaskStack.
func (n *Network) Dial(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	remote := tcpip.FullAddress{Addr: to.Addr(), Port: to.Port()}
	if network == "udp" {
		c, err := gonet.DialUDP(n.stack, nil, &remote, protocol(to.Addr()))
		if err != nil {
			return nil, err
		}
		return c, nil
	}

	c, err := gonet.DialContextTCP(ctx, n.stack, remote, protocol(to.Addr()))
	if err == nil {
		return c, nil
	}

	// gonet keeps only the text of gVisor's error.
	if cause := errors.Unwrap(err); cause != nil && cause.Error() == new(tcpip.ErrConnectionRefused).String() {
		return nil, errors.New("connection refused") // Linux's words
	}
	return nil, err
}

// Linux keeps sending for a program that has ended, while this stack ends with its process. Linger waits for as long
// as peers acknowledge something every lingerPause, and lingerTime at most. Tests raise both.
var (
	lingerTime  = 5 * time.Second
	lingerPause = time.Second
)

// Linger returns when the peers have received what the task has sent before its end. Those that are too slow get a
// reset.
func (n *Network) Linger() {
	began := time.Now()
	progress := time.Now()
	received := uint64(0)
	for ; ; time.Sleep(2 * time.Millisecond) {
		var leaving []*tcp.Endpoint
		var now uint64
		for at, c := range n.endpoints() {
			switch c.EndpointState() {
			case tcp.StateFinWait1, tcp.StateLastAck, tcp.StateClosing:
				if !at.Remote.Addr().IsLoopback() {
					leaving = append(leaving, c)
					now += c.Stats().(*tcp.Stats).SegmentsReceived.Value()
				}
			}
		}
		if now != received {
			progress, received = time.Now(), now
		}
		if len(leaving) == 0 || time.Since(progress) > lingerPause || time.Since(began) > lingerTime {
			for _, c := range leaving {
				c.Abort()
			}
			return
		}
	}
}
