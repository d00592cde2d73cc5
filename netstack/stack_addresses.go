package netstack

import (
	"net/netip"

	"gvisor.dev/gvisor/pkg/tcpip/stack"
)

// spoofingProtocol is IPv4 or IPv6 for a stack that uses many addresses besides its own: those of the clients for which
// it dials tasks, and those of the servers that tasks dial.
//
// gVisor makes each of them a temporary address of the NIC. IPv4 scans the NIC's addresses for most packets, and both
// versions do whenever an address is released. So these addresses get a table of their own, which is only a map.
type spoofingProtocol struct{ stack.NetworkProtocol }

func spoofing(inner stack.NetworkProtocolFactory) stack.NetworkProtocolFactory {
	return func(s *stack.Stack) stack.NetworkProtocol { return spoofingProtocol{inner(s)} }
}

// NewEndpoint implements stack.NetworkProtocol.
func (p spoofingProtocol) NewEndpoint(nic stack.NetworkInterface, d stack.TransportDispatcher) stack.NetworkEndpoint {
	inner := p.NetworkProtocol.NewEndpoint(nic, d)
	e := &spoofingEndpoint{NetworkEndpoint: inner, AddressableEndpoint: inner.(stack.AddressableEndpoint)}
	e.spoofed.Init(inner, stack.AddressableEndpointStateOptions{})
	return e
}

// spoofingEndpoint hides the inner endpoint's other optional interfaces. They are for forwarding, multicast and a link
// layer, none of which the stack has.
type spoofingEndpoint struct {
	stack.NetworkEndpoint
	stack.AddressableEndpoint
	spoofed stack.AddressableEndpointState
}

// AcquireAssignedAddress implements stack.AddressableEndpoint.
func (e *spoofingEndpoint) AcquireAssignedAddress(
	a netip.Addr, allowTemp bool, primary stack.PrimaryEndpointBehavior, readOnly bool,
) stack.AddressEndpoint {
	const onlyOwn = false
	own := e.AddressableEndpoint.AcquireAssignedAddress(a, onlyOwn, primary, readOnly)
	if own != nil || !allowTemp {
		return own
	}
	return e.spoofed.AcquireAssignedAddress(a, allowTemp, stack.NeverPrimaryEndpoint, readOnly)
}
