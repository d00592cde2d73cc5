package main

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
	"github.com/meshswarm/meshswarm/integration/bench/loads"
	"github.com/meshswarm/meshswarm/integration/bench/peers"
	"github.com/meshswarm/meshswarm/integration/bench/subject"
)

// The published ports of the two servers.
const (
	portNear = 8001
	portFar  = 8002
	portHost = 8003 // of the near one, in host mode
)

// The names of the ways through a swarm.
const (
	oursName   = "meshswarm"
	beforeName = "meshswarm before"
	tasksName  = "meshswarm, task to task"
	listedName = "meshswarm, egress list"
)

// pair is two hosts with a swarm on them.
type pair struct {
	name  string
	hosts *peers.Hosts
	swarm *subject.Swarm
	// client and near are tasks on node one, far and spare on node two. near and far are servers.
	client, near, far, spare subject.Task
}

// pairs are the pair with the binary under test, and then that with the binary of -before, if there is one.
type pairs []*pair

// startPairs starts a swarm of each binary, on hosts of its own. They end when the bed is closed.
func startPairs(ctx context.Context, bed *harness.Bed, o options, on route, engine subject.Engine) (pairs, error) {
	var all pairs
	for i, binary := range o.binaries() {
		own, err := harness.NewBed()
		if err != nil {
			return nil, err
		}
		bed.Defer(own.Close)
		p := &pair{name: []string{oursName, beforeName}[i]}
		if err := p.start(ctx, own, binary, on, engine); err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

func (p *pair) start(ctx context.Context, bed *harness.Bed, binary string, on route, engine subject.Engine) error {
	var err error
	if p.hosts, err = peers.NewHosts(ctx, bed, on.Shape); err != nil {
		return fmt.Errorf("make two hosts: %w", err)
	}
	// This comes first, because a node keeps its connection to the relay.
	if err := p.hosts.Congestion(ctx, on.congestion, p.hosts.One, p.hosts.Two); err != nil {
		return err
	}
	p.swarm, err = subject.Start(ctx, p.hosts, binary, engine)
	if err != nil || engine != subject.Docker {
		return err
	}
	if err := p.tasks(ctx); err != nil {
		return err
	}
	return p.hosts.Congestion(ctx, on.congestion, p.client.Space, p.far.Space)
}

// tasks creates the services. A pair with a line needs only client and far.
func (p *pair) tasks(ctx context.Context) error {
	var starting errgroup.Group
	start := func(t *subject.Task, name, node string, ports map[uint32]uint32) {
		starting.Go(func() (err error) {
			*t, err = p.swarm.Run(ctx, name, node, ports, portHost)
			return err
		})
	}
	start(&p.client, "client", "one", nil)
	start(&p.far, "far", "two", map[uint32]uint32{portFar: loads.Port})
	servers := map[string]*subject.Task{"far": &p.far}
	if p.hosts.Line == nil {
		start(&p.near, "near", "one", map[uint32]uint32{portNear: loads.Port, portHost: loads.Port})
		start(&p.spare, "spare", "two", nil)
		servers["near"] = &p.near
	}
	if err := starting.Wait(); err != nil {
		return err
	}
	for name, t := range servers {
		if _, err := p.hosts.Bed.Start(t.Space, "serve-"+name, p.hosts.Bed.Self, "serve"); err != nil {
			return err
		}
	}
	return nil
}

// ways returns a way of each pair, followed by others.
func (all pairs) ways(of func(*pair) harness.Way, others ...harness.Way) []harness.Way {
	var ways []harness.Way
	for _, p := range all {
		ways = append(ways, of(p))
	}
	return append(ways, others...)
}

func (p *pair) way(client harness.Space, ip string, port int) harness.Way {
	w := harness.Way{Name: p.name, Client: client, Addr: fmt.Sprintf("%s:%d", ip, port)}
	if p.hosts.Line != nil {
		w.Drain = p.hosts.Line.Drain
	}
	return w
}

func (p *pair) nearVIP() harness.Way  { return p.way(p.client.Space, p.near.VIP, loads.Port) }
func (p *pair) farVIP() harness.Way   { return p.way(p.client.Space, p.far.VIP, loads.Port) }
func (p *pair) nearPort() harness.Way { return p.way(p.hosts.Two, peers.AddrOne, portNear) }
func (p *pair) hostPort() harness.Way { return p.way(p.hosts.Two, peers.AddrOne, portHost) }
func (p *pair) outside() harness.Way  { return p.way(p.client.Space, peers.AddrTwo, loads.Port) }

// farPort leads through node one's port to the task on node two. The client is a process of host one itself, so that
// packets cross between the hosts once, as between tasks.
func (p *pair) farPort() harness.Way { return p.way(p.hosts.One, peers.AddrOne, portFar) }

// site is like farPort, through a web site, which it adds.
func (p *pair) site(ctx context.Context) harness.Way {
	w := p.way(p.hosts.One, peers.AddrOne, 443)
	w.Site = "bench.test"
	if err := p.swarm.AddSite(ctx, p.far, w.Site, loads.Port); err != nil {
		w.Missing = harness.Reason(err)
	}
	return w
}

// listed is like outside, from another task with an egress list, which it adds.
func (p *pair) listed(ctx context.Context) harness.Way {
	t, err := p.swarm.Run(ctx, "listed", "one", nil)
	if err == nil {
		err = p.swarm.SetEgress(ctx, t, "public:443,*.example.net,"+peers.AddrTwo)
	}
	w := named(listedName, p.way(t.Space, peers.AddrTwo, loads.Port))
	if err != nil {
		w.Missing = harness.Reason(err)
	}
	return w
}

// kernel leads from host one to host two, without the swarm.
func (p *pair) kernel() harness.Way {
	return named(peers.TCPName, p.way(p.hosts.One, peers.AddrTwo, loads.Port))
}

func (p *pair) dns() harness.Way {
	w := p.way(p.client.Space, "127.0.0.11", 53)
	w.Server = p.swarm.Agents[0]
	return w
}

func named(name string, w harness.Way) harness.Way {
	w.Name = name
	return w
}

// wired has the pairs with a wire, and the peers on the first pair's hosts. Each peer starts when it is first needed.
type wired struct {
	pairs
	bridge, vxlan, dnat, wireguard, coredns func() harness.Way
	listed                                  func() harness.Way
	pasta, slirp, tap, kit                  func() peers.Rootless
}

// withPeers adds the peers. dir has those that are built and not packaged.
func withPeers(ctx context.Context, all pairs, dir string) *wired {
	h, in := all[0].hosts, func(name string) string { return filepath.Join(dir, name) }
	return &wired{
		pairs:     all,
		bridge:    sync.OnceValue(func() harness.Way { return h.Bridge(ctx, subject.ImageName) }),
		vxlan:     sync.OnceValue(func() harness.Way { return h.VXLAN(ctx) }),
		dnat:      sync.OnceValue(func() harness.Way { return h.DNAT(ctx) }),
		wireguard: sync.OnceValue(func() harness.Way { return h.WireGuard(ctx, in("wireguard-go")) }),
		coredns:   sync.OnceValue(func() harness.Way { return h.CoreDNS(ctx, in("coredns"), "near") }),
		listed:    sync.OnceValue(func() harness.Way { return all[0].listed(ctx) }),
		pasta:     sync.OnceValue(func() peers.Rootless { return h.Pasta(ctx) }),
		slirp:     sync.OnceValue(func() peers.Rootless { return h.Slirp(ctx) }),
		tap:       sync.OnceValue(func() peers.Rootless { return h.TapVsock(ctx, in("gvproxy"), in("gvforwarder")) }),
		kit:       sync.OnceValue(func() peers.Rootless { return h.Kit(ctx) }),
	}
}
