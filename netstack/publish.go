package netstack

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/wakeup"
)

const (
	// listenRetry is the interval in which ports that could not be opened are tried again.
	listenRetry = 3 * time.Second
	// maxLoggedPorts is how many of those the log names.
	maxLoggedPorts = 16
)

// publisher serves the published ports. It listens on the host for each port that has a serving backend, and joins each
// client with a task, on this node or through the mesh on another.
type publisher struct {
	run     *proxyRun
	sockets Sockets
	avoid   avoidList
	flows   flowSet[backendKey]
	peer    *peerServer
	udp     *udpTable

	state atomic.Pointer[publishState]

	changed chan struct{} // failed has changed

	mu        sync.Mutex // guards what follows; it is held while ports are opened, which does not block
	ports     map[portKey]*publishedPort
	failed    map[string]string
	elsewhere []string              // ports for addresses that this host does not have
	taken     map[portKey]takenPort // ports that PortFree has found in use
}

// portKey names a published port.
type portKey struct {
	protocol string
	port     uint16
}

// backendKey identifies a task as a backend of a port. A client's connection ends when its key leaves the tables.
type backendKey struct {
	port portKey
	task netip.Addr
}

// publishState is what the tables say about published ports, for look-ups by connections.
type publishState struct {
	clients map[backendKey]struct{}
	tasks   map[taskPort]portKey // the places where tasks of this node serve, each with a port that it serves
	sites   map[netip.Addr]bool  // the addresses in Tables.Sites
}

// taskPort is the address and port where a task of this node serves a published port.
type taskPort struct {
	protocol string
	addr     netip.AddrPort
}

func newPublisher(r *proxyRun) *publisher {
	p := &publisher{
		run:     r,
		udp:     newUDPTable(r.proxy),
		sockets: cmp.Or[Sockets](r.proxy.cfg.Sockets, newSockets{}),
		ports:   make(map[portKey]*publishedPort), failed: make(map[string]string), taken: make(map[portKey]takenPort),
		changed: make(chan struct{}, 1),
	}
	p.avoid.reachable = r.proxy.cfg.Reachable
	p.state.Store(&publishState{})
	p.peer = newPeerServer(p)
	return p
}

// serve retries the ports that could not be opened, reports changes of them, and ends idle UDP flows, until ctx ends.
func (p *publisher) serve(ctx context.Context) error {
	tick := time.NewTicker(listenRetry)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-p.changed:
			p.report()
		case now := <-tick.C:
			p.openAll()
			p.udp.expire(now)
			p.peer.udp.expire(now)
			p.run.egress.udp.tend(now)
			p.run.ip.held.expire(now)
			p.run.ip.buffers.reclaimIfScarce()
		}
	}
}

// apply adapts the listeners to the tables, and ends connections to backends that are gone.
func (p *publisher) apply(t *tables) {
	state := &publishState{clients: make(map[backendKey]struct{}), tasks: make(map[taskPort]portKey)}
	wanted := make(map[portKey]*portTable)
	servicePorts := make(map[string]int)
	for i := range t.Ports {
		servicePorts[t.Ports[i].Service]++
	}
	for i := range t.Ports {
		port := &t.Ports[i]
		key := portKey{port.Protocol, port.Port}
		_, duplicate := wanted[key]
		supported := port.Protocol == "tcp" || port.Protocol == "udp"
		if duplicate || !supported || port.Port == 0 {
			continue
		}
		table := newPortTable(port, t.Self)
		table.servicePorts = servicePorts[port.Service]
		if len(table.all) > 0 {
			table.serviceID = cmp.Or(table.serviceID, t.Services[table.all[0].Addr])
		}
		if len(table.all) > 0 || table.waits {
			table.traffic = p.run.proxy.pairs.get(Pair{To: table.serviceID})
		}
		wanted[key] = table
		for _, b := range table.all {
			state.clients[backendKey{key, b.Addr}] = struct{}{}
			for _, a := range []netip.Addr{b.Addr, b.Addr6} {
				if !b.Node.IsValid() && a.IsValid() {
					state.tasks[taskPort{port.Protocol, netip.AddrPortFrom(a, b.Target)}] = key
				}
			}
		}
	}
	state.sites = make(map[netip.Addr]bool)
	for _, at := range t.Sites {
		state.sites[at.Addr()] = true
		if _, published := state.tasks[taskPort{"tcp", at}]; !published {
			state.tasks[taskPort{"tcp", at}] = portKey{protocol: "tcp"}
		}
	}
	p.state.Store(state)
	p.peer.apply(t.Self)
	p.setPorts(wanted)
	p.flows.retain(state.hasBackend)
	p.udp.retain(state.hasBackend)
	// If a site moves to another port of its task, requests in progress may finish at the old port.
	p.peer.retain(func(t taskPort) bool {
		toSite := t.protocol == "tcp" && state.sites[t.addr.Addr()]
		return toSite || state.hasTask(t)
	})
}

func (s *publishState) hasBackend(f backendKey) bool {
	_, ok := s.clients[f]
	return ok
}

func (s *publishState) hasTask(t taskPort) bool {
	_, ok := s.tasks[t]
	return ok
}

// setPorts closes the listeners that are not wanted, changes the backends of those that stay, and opens new ones. A
// port without a serving backend is not wanted, unless its clients wait for one. The host's kernel then refuses its
// clients, as if the port had never been open.
func (p *publisher) setPorts(wanted map[portKey]*portTable) {
	p.mu.Lock()
	for key, port := range p.ports {
		table := wanted[key]
		if table != nil && table.keepsOpen(key.protocol) {
			port.table.Store(table.inherit(port.table.Load()))
			continue
		}
		delete(p.ports, key)
		port.table.Store(&portTable{}) // for clients whose backend is being dialled
		port.close()
	}
	for key, table := range wanted {
		if len(table.serving) == 0 && table.serve == nil && !table.waits {
			continue
		}
		if p.ports[key] == nil {
			p.ports[key] = newPublishedPort(p, key, table)
		}
	}
	p.mu.Unlock()
	p.openAll()
}

// report reports the ports that cannot be opened.
func (p *publisher) report() {
	p.mu.Lock()
	failed, elsewhere := maps.Clone(p.failed), p.elsewhere
	p.mu.Unlock()
	for i, key := range slices.Sorted(maps.Keys(failed)) {
		if i == maxLoggedPorts {
			p.run.proxy.log.Warn("more published ports cannot be opened", "count", len(failed)-i)
			break
		}
		p.run.proxy.log.Warn("published port cannot be opened", "port", key, "err", failed[key])
	}
	if p.run.proxy.cfg.PortsChanged != nil {
		p.run.proxy.cfg.PortsChanged(failed, elsewhere)
	}
}

// openAll opens the ports that are not open. If the ports that cannot be opened have changed, serve reports them.
func (p *publisher) openAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	failed := make(map[string]string)
	var elsewhere []string
	round := newListenRound(p.run.proxy.budget)
	for _, port := range p.unsettledLocked() {
		if err := port.listen(round); err != nil {
			failed[port.key.String()] = err.Error()
		} else if len(port.open) == 0 {
			elsewhere = append(elsewhere, port.key.String())
		}
	}
	p.stillTaken(failed)
	slices.Sort(elsewhere)
	if maps.Equal(failed, p.failed) && slices.Equal(elsewhere, p.elsewhere) {
		return
	}
	p.failed, p.elsewhere = failed, elsewhere
	wakeup.Send(p.changed) // serve will report this change together with the last one
}

// unsettledLocked returns the ports that are not open at exactly their addresses, by their numbers. So the same ports
// fail in the same way each time.
func (p *publisher) unsettledLocked() (ports []*publishedPort) {
	for _, port := range p.ports {
		want := p.addrsOf(port.table.Load().at)
		if !slices.EqualFunc(port.open, want, func(l publishedListener, at netip.Addr) bool { return l.at == at }) {
			ports = append(ports, port)
		}
	}
	slices.SortFunc(ports, func(a, b *publishedPort) int {
		return cmp.Or(cmp.Compare(a.key.port, b.key.port), cmp.Compare(a.key.protocol, b.key.protocol))
	})
	return ports
}

// closePorts ends all listeners. Clients that were accepted are still served.
func (p *publisher) closePorts() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.taken)
	for key, port := range p.ports {
		delete(p.ports, key)
		port.close()
	}
}

// close ends all listeners and connections.
func (p *publisher) close() {
	p.closePorts()
	p.peer.close()
	p.flows.close()
	p.udp.close()
}
