package netstack

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/netstack/dns"
	"github.com/meshswarm/meshswarm/netstack/firewall"
)

// The limits for queries that are being forwarded or wait to be: for one task, and for all tasks at a network's
// gateway.
const (
	maxTaskForwards    = 1024
	maxGatewayForwards = 4096
)

// DNSConfig describes the DNS server of one task.
type DNSConfig struct {
	TaskID string
	// Service is the task's value in Tables.Services.
	Service string
	// NetworkIDs are the task's networks. The task can resolve their names.
	NetworkIDs []string
	// Stack is the task's stack, or "". Services of the same stack come before others with the same name.
	Stack string
	// UDP and TCP are the sockets at the task's 127.0.0.11:53. ServeDNS takes them over, even if it fails.
	UDP net.PacketConn
	TCP net.Listener
	// Upstream are the name servers for all other names (a task's --dns); empty means the host's.
	Upstream []netip.AddrPort
	// Internal is true if all networks of the task are internal: then no name server outside may be asked.
	Internal bool
	// Inside connects from the task's own network stack. It is required with Upstream, for the servers that are in the
	// task's networks or on its loopback.
	Inside dns.Dialer
	// EngineUpstream says that Upstream are those of a container's engine, which may all exist only inside.
	EngineUpstream bool
	// Shared returns the present networks of a namespace that several tasks share, and whether all are internal. It
	// takes the place of NetworkIDs and Internal. Optional.
	Shared func() (networkIDs []string, internal bool)
	// Egress is that of the task's links (LinkConfig.Egress). It limits the names that are forwarded, and learns their
	// addresses.
	Egress *firewall.Filter
}

// ServeDNS answers the DNS queries of a task until the returned Closer is closed, or Run ends. Close waits for the
// server's goroutines.
func (n *Netstack) ServeDNS(cfg DNSConfig) (io.Closer, error) { return n.proxy.serveDNS(cfg) }

// taskDNS is the DNS server of a task.
type taskDNS struct {
	*dns.Server
	proxy *proxy
}

func (p *proxy) serveDNS(cfg DNSConfig) (io.Closer, error) {
	own := ownServers{list: cfg.Upstream, service: cfg.Service, inside: cfg.Inside, ofEngine: cfg.EngineUpstream}
	view := &dnsView{
		proxy:      p,
		task:       cfg.TaskID,
		networkIDs: cfg.NetworkIDs,
		stack:      cfg.Stack,
		own:        own,
		internal:   cfg.Internal,
		shared:     cfg.Shared,
		egress:     cfg.Egress,
	}
	// All queries come from one task, whatever loopback address it uses. The total is doubled because connLimit
	// reserves a share for other clients, which must not reduce this task's limit.
	limit := newConnLimit(maxTaskForwards, 2*maxTaskForwards)
	s := &taskDNS{proxy: p, Server: p.startDNS(view, limit, cfg.UDP, cfg.TCP, p.log.With("task", cfg.TaskID))}
	p.mu.Lock()
	ended := p.ended
	if !ended {
		p.dns[s] = struct{}{}
	}
	p.mu.Unlock()
	if ended {
		_ = s.Server.Close()
		return nil, errors.New("serve DNS: the netstack has stopped")
	}
	return s, nil
}

// Close implements io.Closer.
func (s *taskDNS) Close() error {
	s.proxy.mu.Lock()
	delete(s.proxy.dns, s)
	s.proxy.mu.Unlock()
	return s.Server.Close()
}

func (p *proxy) startDNS(
	v *dnsView,
	limit *connLimit,
	udp net.PacketConn,
	tcp net.Listener,
	log *slog.Logger,
) *dns.Server {
	return dns.Serve(dns.Config{
		View:      v,
		Sites:     v,
		Forwarder: p.forwarder,
		Limit:     limit,
		Queries:   p.metrics.dns,
		Logger:    log,
		UDP:       udp,
		TCP:       tcp,
	})
}

// dnsView is what the clients of one DNS server may see. It implements dns.View with the current tables.
type dnsView struct {
	proxy      *proxy
	task       string
	networkIDs []string
	stack      string
	own        ownServers
	internal   bool // all of the networks are internal
	shared     func() ([]string, bool)
	egress     *firewall.Filter
	atGateway  bool // each client is another task, with its own filter
}

// networks returns the clients' networks, and whether all are internal.
func (v *dnsView) networks() (ids []string, internal bool) {
	if v.shared != nil {
		return v.shared()
	}
	return v.networkIDs, v.internal
}

// Names implements dns.View.
func (v *dnsView) Names() dns.Names {
	t := v.proxy.tables()
	ids, _ := v.networks()
	nets := make([]*dns.Network, 0, len(ids))
	for _, id := range ids {
		if n := t.networks[id]; n != nil {
			nets = append(nets, n.dns)
		}
	}
	return dns.NewNames(nets, v.stack).For(v.task)
}

// Overlay implements dns.View.
func (v *dnsView) Overlay(p netip.Prefix) bool {
	t := v.proxy.tables()
	return isInside(t.MeshSubnet, p) ||
		slices.ContainsFunc(t.subnets, func(s subnet) bool { return isInside(s.prefix, p) })
}

func isInside(outer, p netip.Prefix) bool {
	return outer.IsValid() && outer.Bits() <= p.Bits() && outer.Contains(p.Addr())
}

// Isolated implements dns.View.
func (v *dnsView) Isolated() bool {
	_, internal := v.networks()
	return internal && len(v.Upstream().Servers) == 0
}

// LacksIPv4 implements routedView of package dns.
func (v *dnsView) LacksIPv4() bool { return v.proxy.uplink.isIPv6Only() }

// Reaches implements routedView of package dns.
func (v *dnsView) Reaches(a netip.Addr) bool {
	translated := len(v.proxy.uplink.nat64()) > 0 && ipaddr.IsPublic(a)
	return translated || v.proxy.tables().networkOf(a) != nil || ipaddr.HasRoute(a)
}

// gatewayDNS are the DNS servers at the networks' gateways, inside the stack.
type gatewayDNS struct {
	run     *proxyRun
	servers map[netip.Addr]gatewayServer // used by apply and close only, which do not overlap
}

type gatewayServer struct {
	network  string
	internal bool
	*dns.Server
}

func newGatewayDNS(r *proxyRun) *gatewayDNS {
	return &gatewayDNS{run: r, servers: make(map[netip.Addr]gatewayServer)}
}

func (g *gatewayDNS) apply(t *tables) {
	for a, s := range g.servers {
		if n := t.gateways[a]; n == nil || n.ID != s.network || n.Internal != s.internal {
			delete(g.servers, a)
			_ = s.Close()
		}
	}
	for a, n := range t.gateways {
		if _, ok := g.servers[a]; ok {
			continue
		}
		if s, err := g.serve(a, n); err != nil {
			g.run.proxy.log.Error("serve DNS at the gateway", "network", n.ID, "addr", a, "err", err)
		} else {
			g.servers[a] = s
		}
	}
}

func (g *gatewayDNS) serve(a netip.Addr, n *network) (gatewayServer, error) {
	at := netip.AddrPortFrom(a, dns.Port)
	udp, err := g.run.ip.openUDP(at, netip.AddrPort{})
	if err != nil {
		return gatewayServer{}, err
	}
	tcp, err := g.run.ip.listenTCP(at)
	if err != nil {
		_ = udp.Close()
		return gatewayServer{}, err
	}
	p := g.run.proxy
	view := &dnsView{proxy: p, networkIDs: []string{n.ID}, internal: n.Internal, atGateway: true}
	s := p.startDNS(view, newConnLimit(maxTaskForwards, maxGatewayForwards), udp, tcp, p.log.With("network", n.ID))
	return gatewayServer{network: n.ID, internal: n.Internal, Server: s}, nil
}

func (g *gatewayDNS) close() {
	for _, s := range g.servers {
		_ = s.Close()
	}
}
