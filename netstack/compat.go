package netstack

import (
	"context"
	"net/netip"
)

// Quiet is a name of version 0.1.
//
// Deprecated: Use WaitIdle.
func (n *Netstack) Quiet(ctx context.Context, addrs []netip.Addr, tcp, udp bool) error {
	return n.WaitIdle(ctx, addrs, tcp, udp)
}
