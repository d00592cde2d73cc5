package netstack

import (
	"net"
	"net/netip"
	"slices"
	"strings"

	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"
)

// Site implements dns.Sites: tasks reach sites at the gateway of their first network that is not internal.
func (v *dnsView) Site(name string) netip.Addr {
	t := v.proxy.tables()
	if !t.isSite(name) {
		return netip.Addr{}
	}
	ids, internal := v.networks()
	if internal {
		return netip.Addr{}
	}
	for _, id := range ids {
		if n := t.networks[id]; n != nil && !n.Internal && len(n.Gateways) > 0 {
			return n.Gateways[max(slices.IndexFunc(n.Gateways, netip.Addr.Is4), 0)]
		}
	}
	return netip.Addr{}
}

// isSite reports whether a name is the host of a site.
func (t *tables) isSite(name string) bool {
	_, rest, _ := strings.Cut(name, ".")
	return t.SiteHosts[name] || t.SiteHosts["*."+rest]
}

// isWebPort reports whether the nodes open a port of their machines for sites. SitePorts has further ones.
func (t *tables) isWebPort(port uint16) bool {
	return t.SitePorts[port] != nil &&
		slices.ContainsFunc(t.Ports, func(p Port) bool { return p.Port == port && p.Serve != nil })
}

// siteServer returns the handler for a task's connection to a site port of its gateway, or nil. Sites lead out of a
// network, so tasks in internal networks cannot use them.
func (t *tables) siteServer(src netip.Addr, dst netip.AddrPort) func(net.Conn) {
	if n := t.gateways[dst.Addr()]; n == nil || n.Internal || t.networkOf(src) != n {
		return nil
	}
	return t.SitePorts[dst.Port()]
}

// acceptSite hands a task's connection to the node's sites, which have their own limits.
func (e *egressProxy) acceptSite(r *tcp.ForwarderRequest, flow egressFlow, serve func(net.Conn)) {
	id, wq := r.ID(), new(waiter.Queue)
	ep, refused := r.CreateEndpoint(wq)
	r.Complete(refused != nil)
	e.attempts.release(id)
	if refused != nil {
		return
	}
	setKeepalive(ep)
	c := newStackConn(e.ip.buffers, wq, ep)
	remove, ok := e.track(flow, ep.Abort, func() {})
	if !ok {
		c.abort()
		return
	}
	c.closed = remove
	src := id.Remote
	serve(siteConn{c, net.TCPAddrFromAddrPort(src)})
}

// siteConn is a task's connection to the node's sites.
type siteConn struct {
	*stackConn
	task net.Addr
}

// RemoteAddr implements net.Conn. gVisor's is nil once the task has reset the connection.
func (c siteConn) RemoteAddr() net.Addr { return c.task }

// FromTask tells the sites that the client is a task, which their rate limits exempt.
func (siteConn) FromTask() bool { return true }

// NetConn is for tcpconn.Innermost.
func (c siteConn) NetConn() net.Conn { return c.stackConn }
