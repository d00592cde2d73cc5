package dataplane

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/net/http/httpproxy"

	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/internal/proxyenv"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// proxyMaxAge is how long the addresses of a proxy's name are used. A task's packet waits for the look-up, for at
	// most proxyLookupTime.
	proxyMaxAge     = time.Minute
	proxyLookupTime = time.Second
)

// servedPorts are the ports of this machine that tasks and builds reach without an entry.
type servedPorts struct {
	// sockets has the ports that the node has really opened. A port that a service only asks for does not count, or a
	// deployer could open a database by publishing its number.
	sockets *handover.Sockets
	proxies []*httpProxy
	// ofEngine has the addresses of the ports that tasks publish from the engine's own networks; none stands for all.
	ofEngine atomic.Pointer[map[enginePort][]netip.Addr]
}

type enginePort struct {
	protocol string
	port     uint16
}

// newServedPorts takes the node's stored proxy, or "". Those of its environment count as well.
func newServedPorts(sockets *handover.Sockets, proxyURL string) *servedPorts {
	s := &servedPorts{sockets: sockets}
	s.assign(state.Assignments{})

	stored := proxyenv.NewBuildProxy(&httpproxy.Config{HTTPSProxy: proxyURL})
	for _, address := range slices.Concat(stored.Addresses(), proxyenv.NewBuildProxy(nil).Addresses()) {
		if host, port, err := net.SplitHostPort(address); err == nil {
			s.proxies = append(s.proxies, &httpProxy{host: host, port: port})
		}
	}
	return s
}

// FirewallWithoutSwarm returns the firewall for the builds of a node that has no data plane.
func FirewallWithoutSwarm(sockets *handover.Sockets, log *slog.Logger) *firewall.Firewall {
	w := firewall.New(log)
	w.SetServed(newServedPorts(sockets, "").has)
	return w
}

// assign finds the published ports that the node does not open itself. Only admins can use those networks.
func (s *servedPorts) assign(a state.Assignments) {
	ports := map[enginePort][]netip.Addr{}
	for _, t := range a.Tasks {
		own := state.OwnNetworkOf(&t.Spec)
		hasEnded := state.Rank(t.Task.DesiredState) > state.Rank(swarm.TaskStateRunning)
		if own == "" || own == network.NetworkNone || hasEnded || t.EndpointSpec == nil {
			continue
		}

		for _, p := range t.EndpointSpec.Ports {
			ports[enginePort{string(state.Protocol(p)), uint16(p.PublishedPort)}] = t.PublishedAt(p)
		}
	}
	s.ofEngine.Store(&ports)
}

// has is for firewall.Firewall.SetServed.
func (s *servedPorts) has(protocol string, to netip.AddrPort) bool {
	if s.sockets.Serves(protocol, to) {
		return true
	}

	at, published := (*s.ofEngine.Load())[enginePort{protocol, to.Port()}]
	covers := func(a netip.Addr) bool { return a == to.Addr() || a.IsUnspecified() }
	if published && (len(at) == 0 || slices.ContainsFunc(at, covers)) {
		return true
	}

	return protocol == "tcp" && slices.ContainsFunc(s.proxies, func(p *httpProxy) bool { return p.isAt(to) })
}

// httpProxy is an HTTP proxy of the node, which may be on any machine.
type httpProxy struct {
	host, port string

	mu       sync.Mutex
	addrs    []netip.Addr
	lookedUp time.Time
}

func (p *httpProxy) isAt(to netip.AddrPort) bool {
	if p.port != strconv.Itoa(int(to.Port())) {
		return false
	}
	return slices.ContainsFunc(p.addresses(), func(a netip.Addr) bool { return a.Unmap() == to.Addr() })
}

// addresses resolves the proxy's host. If that fails, it returns the last result.
func (p *httpProxy) addresses() []netip.Addr {
	p.mu.Lock()
	last, lookedUp := p.addrs, p.lookedUp
	p.mu.Unlock()
	if time.Since(lookedUp) < proxyMaxAge {
		return last
	}

	ctx, cancel := context.WithTimeout(context.Background(), proxyLookupTime)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", p.host)
	if err != nil {
		addrs = last
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.addrs, p.lookedUp = addrs, time.Now()
	return addrs
}
