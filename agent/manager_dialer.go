package agent

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/hostnet"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// managerDialer opens connections to managers' control ports.
type managerDialer struct {
	settings config.Settings
	proxy    rpc.HTTPProxy
	manages  func() bool
	log      *rpc.LogLimiter

	mu       sync.Mutex
	open     []*net.TCPConn
	proxyErr string // of the last attempt
}

// dial connects to a manager. This node's own is dialled at its listen address: a machine behind NAT or port forwarding
// often cannot reach itself at the address that it advertises.
func (d *managerDialer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if addr == d.settings.Advertised().String() && d.manages() {
		return rpc.HTTPProxy{}.DialContext(ctx, network, localAddr(d.settings.Listen).String())
	}
	c, err := d.proxy.DialNode(ctx, network, addr)
	byProxy := errors.Is(err, rpc.ErrProxy) && !errors.Is(err, context.Canceled)
	if byProxy {
		d.log.Warn(addr, "a manager is not reached through HTTPS_PROXY", "err", err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if byProxy {
		d.proxyErr = err.Error()
	} else if err == nil {
		d.proxyErr = ""
	}
	if tcp, ok := c.(*net.TCPConn); ok {
		d.open = append(d.open, tcp)
	}
	return c, err
}

// proxyError returns why the last attempt to connect through the HTTP proxy failed. It returns "" after a success, or
// without a proxy.
func (d *managerDialer) proxyError() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.proxyErr
}

// run closes the connections whose local address the machine has lost, until ctx ends. The kernel leaves them open and
// silent, so the leader would consider the node down before the node tried to reconnect.
func (d *managerDialer) run(ctx context.Context) error {
	for range ctxtime.AlignedTicks(ctx, addressLook) {
		d.mu.Lock()
		d.open = slices.DeleteFunc(d.open, func(c *net.TCPConn) bool {
			raw, err := c.SyscallConn()
			return err != nil || raw.Control(func(uintptr) {}) != nil // it is closed
		})
		from := map[netip.Addr][]*net.TCPConn{}
		for _, c := range d.open {
			a := c.LocalAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
			from[a] = append(from[a], c)
		}
		d.mu.Unlock()
		for a, conns := range from {
			if !a.IsLoopback() && hostnet.CheckAddr(a) != nil {
				for _, c := range conns {
					_ = c.Close()
				}
			}
		}
	}
	return nil
}

// localAddr is the address by which this machine itself reaches a listener at listen.
func localAddr(listen netip.AddrPort) netip.AddrPort {
	switch {
	case !listen.Addr().IsUnspecified():
		return listen
	case listen.Addr().Is4():
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), listen.Port())
	}
	return netip.AddrPortFrom(netip.IPv6Loopback(), listen.Port())
}
