package netstack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/netstack/dns"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// resolvConf is the host's resolver configuration.
const resolvConf = "/etc/resolv.conf"

// A proxy is where connections end in this node. It has the gVisor stack and all that uses it: published ports, egress,
// and DNS at the gateways. It also has the DNS servers at the tasks' 127.0.0.11. Safe for concurrent use.
//
// The stack, its goroutines and the listeners exist while run runs. A task's DNS server exists from ServeDNS until it
// is closed, or run ends.
type proxy struct {
	cfg       Config
	log       *slog.Logger
	clock     tcpip.Clock // of the stack
	tables    func() *tables
	outside   Egress
	uplink    *uplink // nil with a Config.Egress
	budget    *budget.Account
	limits    dialLimits
	metrics   *proxyMetrics
	pairs     pairTable // of published ports
	standIns  standInSet
	resolvers *dns.ResolvConf
	forwarder *dns.Forwarder

	live atomic.Pointer[proxyRun]
	// begun is closed by setBegun when the stack has its addresses, listeners and inherited flows, or has failed to
	// start.
	begun    chan struct{}
	setBegun func()
	// inherited is what another process has handed over, until run has used it; it is nil in all other cases.
	inherited atomic.Pointer[Handover]
	// inUse reports whether an earlier process has a connection; nil if there is no such process.
	inUse func(Tuple) bool
	// earlierPorts are the host's UDP ports that earlier processes use or hold, as long as hasPredecessor returns true.
	earlierPorts   []uint16
	hasPredecessor func() bool
	// toTask and isTask are passed on to stackLink, which documents them.
	toTask func(packet.VnetHeader, [][]byte, int) bool
	isTask func(netip.Addr) bool
	// link returns the link that has an address, or nil.
	link func(netip.Addr) *Link
	// filterOf returns the filter of a task's address, and false if the task may only answer clients.
	filterOf func(netip.Addr) (*firewall.Filter, bool)

	applyMu    sync.Mutex // one apply at a time, and none while run begins or ends
	handedOver bool       // apply does nothing any more

	mu        sync.Mutex
	ended     bool
	dns       map[*taskDNS]struct{}
	listeners map[uint16]*peerListener // by port
}

func newProxy(cfg Config, tables func() *tables) (*proxy, error) {
	if cfg.PublishAddr.Zone() != "" || cfg.PublishAddr.IsMulticast() {
		return nil, fmt.Errorf("published ports cannot listen on %s: give a unicast address of this host",
			cfg.PublishAddr)
	}
	p := &proxy{
		cfg:       cfg,
		log:       cfg.Logger.With("component", "netstack"),
		clock:     tcpip.NewStdClock(),
		tables:    tables,
		outside:   cfg.Egress,
		budget:    cmp.Or(cfg.Budget, budget.ForMemory(0)),
		limits:    defaultDialLimits,
		metrics:   newProxyMetrics(cfg.Registry),
		resolvers: dns.NewResolvConf(resolvConf, cfg.Resolvers),
		dns:       make(map[*taskDNS]struct{}),
		listeners: make(map[uint16]*peerListener),
		begun:     make(chan struct{}),
		link:      func(netip.Addr) *Link { return nil },
		filterOf:  func(netip.Addr) (*firewall.Filter, bool) { return nil, true },
	}
	redirectedLog().to.Store(p.log)
	countRefusals(cfg.Registry, p.budget)
	p.setBegun = sync.OnceFunc(func() { close(p.begun) })
	if p.outside == nil {
		p.uplink = newUplink(p.log)
		p.outside = p.uplink
	}
	p.forwarder = dns.NewForwarder(p.dialNameServer)
	return p, nil
}

// run serves until ctx ends, and returns when all connections and goroutines have ended. out gets the packets of the
// stack, which it borrows.
func (p *proxy) run(ctx context.Context, out func([]packet.Packet)) error {
	defer p.setBegun()
	r, err := p.begin(ctx, out)
	if err != nil {
		return err
	}
	if p.uplink != nil {
		r.spawn(func() { p.uplink.run(r.ctx) })
	}
	p.apply()
	if h := p.inherited.Load(); h != nil {
		r.publish.restoreUDP(h)
	}
	p.setBegun()
	p.inherited.Store(nil)
	err = r.publish.serve(ctx)
	p.end(r)
	return err
}

func (p *proxy) begin(ctx context.Context, out func([]packet.Packet)) (*proxyRun, error) {
	p.applyMu.Lock()
	defer p.applyMu.Unlock()
	r, err := newProxyRun(ctx, p, out)
	if err != nil {
		return nil, err
	}
	if !p.live.CompareAndSwap(nil, r) {
		r.close()
		return nil, errors.New("the stack is running already")
	}
	return r, nil
}

func (p *proxy) end(r *proxyRun) {
	p.applyMu.Lock()
	p.live.Store(nil)
	p.applyMu.Unlock()
	r.close()
	p.mu.Lock()
	p.ended = true
	servers := slices.Collect(maps.Keys(p.dns))
	p.mu.Unlock()
	for _, s := range servers {
		_ = s.Close()
	}
}

// apply adapts the stack's addresses, the published ports and the DNS servers at the gateways to the current tables. It
// ends connections that the tables no longer allow.
func (p *proxy) apply() {
	p.applyMu.Lock()
	defer p.applyMu.Unlock()
	if r := p.live.Load(); r != nil && !p.handedOver {
		r.apply(p.tables())
	}
}

// awaitTakeover waits until the stack runs, if this process is about to take over from another.
func (p *proxy) awaitTakeover() {
	if p.inherited.Load() != nil {
		<-p.begun
	}
}

// inject implements stackPort.
func (p *proxy) inject(pkts []packet.Packet) {
	p.awaitTakeover()
	r := p.live.Load()
	if r == nil {
		return
	}
	for i := range pkts {
		if r.holdProbe(pkts[i].IP) {
			continue
		}
		if pkts[i].Vnet.GSO() != unix.VIRTIO_NET_HDR_GSO_UDP_L4 {
			r.ip.link.Deliver(pkts[i].IP)
			continue
		}
		// The stack would take a super-packet of datagrams for one large datagram.
		r.injectSplit(pkts[i].Take())
	}
}

func (r *proxyRun) injectSplit(p packet.Packet) {
	var s packet.Splitter
	if !s.Begin(p, packet.MaxSize) {
		return
	}
	chunk := chunks.Get().(*[]byte)
	defer chunks.Put(chunk)
	for s.More() {
		n := s.Next(*chunk)
		r.ip.link.Deliver((*chunk)[:n])
	}
}

// proxyRun holds the parts of a proxy that exist only while proxy.run runs.
type proxyRun struct {
	proxy    *proxy
	out      func([]packet.Packet)
	ctx      context.Context // ends with run; for dials that no caller waits for
	cancel   context.CancelFunc
	ip       *ipStack
	kernel   *kernelConns
	publish  *publisher
	egress   *egressProxy
	gateways *gatewayDNS
	peers    *peerListeners
	poller   poller
	crowd    *spliceCrowd

	keepalives keepalives
	admitted   atomic.Int64 // TCP connections that hold a claim

	mu    sync.Mutex
	ended bool
	flows sync.WaitGroup
}

func newProxyRun(ctx context.Context, p *proxy, out func([]packet.Packet)) (*proxyRun, error) {
	link := &stackLink{out: out, toTask: p.toTask, isTask: p.isTask}
	link.Bypass = nicID // the fabric has checked the addresses
	link.SetMTU(uint32(p.cfg.MTU))
	ip, err := newIPStack(p.clock, link, p.budget)
	if err != nil {
		return nil, fmt.Errorf("start the IP stack: %w", err)
	}
	r := &proxyRun{proxy: p, out: out, ip: ip, kernel: newKernelConns(p, ip.buffers), crowd: newSpliceCrowd(p.budget)}
	ip.inUse = func(t Tuple) bool { return r.kernel.has(t) || (p.inUse != nil && p.inUse(t)) }
	r.ctx, r.cancel = context.WithCancel(ctx)
	r.gateways = newGatewayDNS(r)
	r.publish = newPublisher(r)
	r.egress = newEgressProxy(r)
	r.peers = &peerListeners{run: r, open: make(map[*peerListener]*stackListener)}
	r.egress.start()
	return r, nil
}

func (r *proxyRun) apply(t *tables) {
	if err := r.ip.setAddrs(stackAddrs(t)); err != nil {
		r.proxy.log.Error("set the stack's addresses", "err", err)
	}
	r.gateways.apply(t)
	r.publish.apply(t)
	r.egress.apply(t)
	r.peers.apply(t.Self)
}

// stackAddrs returns the addresses of the stack itself: the node's mesh address and the gateways.
func stackAddrs(t *tables) map[netip.Addr]struct{} {
	own := make(map[netip.Addr]struct{}, len(t.gateways)+1)
	if t.Self.IsValid() {
		own[t.Self] = struct{}{}
	}
	for a := range t.gateways {
		own[a] = struct{}{}
	}
	return own
}

// close ends everything and waits for it.
func (r *proxyRun) close() {
	r.cancel()
	r.mu.Lock()
	r.ended = true
	r.mu.Unlock()
	r.publish.close()
	r.egress.close()
	r.gateways.close()
	r.peers.close()
	r.kernel.close()
	r.abortFlows()
	r.poller.close()
	r.ip.close()
}

// abortInterval is the pause between two rounds of abortFlows.
const abortInterval = 10 * time.Millisecond

// abortFlows resets the stack's connections, including those in their handshake, until all flows have ended. One round
// is not enough: a flow that is under way can still create an endpoint, and gVisor's CreateEndpoint cannot be
// cancelled. It would wait two minutes for a task that no longer answers.
func (r *proxyRun) abortFlows() {
	ended := make(chan struct{})
	go func() {
		r.flows.Wait()
		close(ended)
	}()
	tick := time.NewTicker(abortInterval)
	defer tick.Stop()
	for {
		r.ip.abortAll()
		select {
		case <-ended:
			return
		case <-tick.C:
		}
	}
}

// spawn runs fn in a goroutine that close waits for. fn must return soon after ctx has ended and its connection was
// aborted. spawn returns false, without running fn, if close has begun.
func (r *proxyRun) spawn(fn func()) bool {
	if !r.add() {
		return false
	}
	go func() {
		defer r.done()
		fn()
	}()
	return true
}

// add makes close wait until done is called. It returns false if close has begun.
func (r *proxyRun) add() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return false
	}
	r.flows.Add(1)
	return true
}

func (r *proxyRun) done() { r.flows.Done() }

// admit reports whether the budget has room for a TCP connection. If so, release must follow.
func (r *proxyRun) admit(c budget.Claim) bool {
	if r.proxy.budget.Lack(c) != "" {
		r.egress.udp.makeRoom(c)
		r.publish.udp.makeRoom(c)
		r.publish.peer.udp.makeRoom(c)
	}
	ok := r.proxy.budget.Admit(c)
	if ok {
		r.admitted.Add(1)
	}
	return ok
}

func (r *proxyRun) release(c budget.Claim) {
	r.proxy.budget.Release(c)
	r.admitted.Add(-1)
}

// gatewayFor returns the gateway, of a's IP version, of the network that a is in, or the zero Addr.
func gatewayFor(t *tables, a netip.Addr) netip.Addr {
	n := t.networkOf(a)
	if n == nil {
		return netip.Addr{}
	}
	for _, g := range n.Gateways {
		if g.Is4() == a.Is4() {
			return g
		}
	}
	return netip.Addr{}
}
