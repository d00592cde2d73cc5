package netstack

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/netstack/dns"
)

// ownServers are the name servers that a task has in place of the host's. DNSConfig describes the fields.
type ownServers struct {
	list     []netip.AddrPort
	service  string
	inside   dns.Dialer
	ofEngine bool
}

// others returns the servers that are not the task's own service. A name server often forwards to those of its
// resolv.conf, and would get its own queries back.
func (o *ownServers) others(t *tables) []netip.AddrPort {
	return slices.DeleteFunc(slices.Clone(o.list), func(s netip.AddrPort) bool {
		service, known := t.Services[s.Addr()]
		return known && service == o.service
	})
}

// Upstream implements dns.View.
func (v *dnsView) Upstream() dns.Upstream {
	if v.own.ofEngine {
		return dns.Upstream{Servers: v.own.list, Via: v.own.inside}
	}

	_, internal := v.networks()
	servers := v.own.others(v.proxy.tables())
	if len(servers) == 0 && !internal {
		return dns.Upstream{Servers: v.proxy.resolvers.Servers()}
	}

	var up dns.Upstream
	for _, s := range servers {
		if v.isInside(s) {
			up.Servers = append(up.Servers, s)
			up.Via = v
		} else if !internal {
			up.Servers = append(up.Servers, s)
		}
	}
	return up
}

// isInside reports whether a name server is on the task's loopback or in one of its networks. An address in another
// overlay network means a machine outside the swarm, as it does in the task's packets.
func (v *dnsView) isInside(server netip.AddrPort) bool {
	ids, internal := v.networks()
	addr := server.Addr()
	if addr.IsLoopback() || addr.IsUnspecified() {
		// The host's own resolver, such as 127.0.0.53, is open to the task anyway.
		return internal || !slices.Contains(v.proxy.resolvers.Servers(), server)
	}

	n := v.proxy.tables().networkOf(addr)
	return n != nil && slices.Contains(ids, n.ID)
}

// Dial implements dns.Dialer. A query to a server inside leaves the task like any of its packets, so virtual IPs, the
// mesh and the isolation of networks apply to it.
func (v *dnsView) Dial(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	if v.isInside(to) {
		return v.own.inside.Dial(ctx, network, to)
	}
	return v.proxy.dialNameServer(ctx, network, to)
}

// dialNameServer connects to a name server as the host.
func (p *proxy) dialNameServer(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	c, err := p.outside.DialContext(ctx, network, to)
	if lacksPort(err) {
		p.budget.LackPort("", to) // equal queries of several services are sent once
	}
	return c, err
}
