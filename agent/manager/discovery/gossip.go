package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// GossipPort is where nodes exchange managers' addresses, at their mesh addresses.
	GossipPort = meshport.Gossip
	// gossipEvery is the pause between two rounds, and how long a manager may be without a leader before the first one.
	gossipEvery = 3 * time.Second
	// gossipPeers is how many nodes are asked in a round, gossipTimeout how long each may take.
	gossipPeers   = 16
	gossipTimeout = 5 * time.Second
	maxGossip     = 4 << 10
	// maxSources is how many nodes' reports are kept for one manager.
	maxSources = 8
)

// managerAddrs is the message of both sides: the control addresses of managers by node ID. The caller sends only its
// own.
type managerAddrs map[string]string

// Gossip is a node's part in helping managers with new addresses to find each other.
type Gossip struct {
	NodeID string
	// Listen opens GossipPort at the node's mesh address; Dial connects to another node's.
	Listen func() (net.Listener, error)
	Dial   func(ctx context.Context, to netip.AddrPort) (net.Conn, error)
	// Nodes are those of the last assignments.
	Nodes func() map[string]state.AssignedNode
	// ControlAddr is this node's control address while it is a manager, otherwise empty.
	ControlAddr func() string
	// Leaderless reports whether the node has no session with a leader.
	Leaderless func() bool
	Log        *rpc.LogLimiter

	mu sync.Mutex
	// reports are the addresses of managers, by manager and by the node that reported them: a node that lies cannot
	// replace what others have reported.
	reports map[string]map[string]string
}

// Managers returns all addresses that were reported.
func (g *Gossip) Managers() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []string
	for _, reports := range g.reports {
		out = slices.AppendSeq(out, maps.Values(reports))
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// learn records the addresses that the node from has reported, but only for nodes that are managers in the last
// assignments. Beyond maxSources reports about a manager, one is dropped, but never the manager's own.
func (g *Gossip) learn(from string, w managerAddrs) {
	nodes := g.Nodes()
	g.mu.Lock()
	defer g.mu.Unlock()
	for id, addr := range w {
		if a, err := netip.ParseAddrPort(addr); err != nil || a.Addr().IsUnspecified() {
			continue
		}
		isOtherManager := id != g.NodeID && nodes[id].ControlAddr != ""
		if !isOtherManager {
			continue
		}
		reports := g.reports[id]
		if reports == nil {
			if len(g.reports) >= maxManagers {
				continue
			}
			if g.reports == nil {
				g.reports = map[string]map[string]string{}
			}
			reports = map[string]string{}
			g.reports[id] = reports
		}
		if reports[from] == addr {
			continue
		}
		for other := range reports {
			if reports[from] == "" && len(reports) >= maxSources && other != id {
				delete(reports, other)
			}
		}
		reports[from] = addr
		g.Log.Warn(id, "a manager may have a new address", "addr", addr)
	}
}

// addrs returns one address of each manager, preferably the one that the manager itself has sent.
func (g *Gossip) addrs() managerAddrs {
	g.mu.Lock()
	defer g.mu.Unlock()
	out := managerAddrs{}
	for id, reports := range g.reports {
		for _, addr := range reports {
			out[id] = cmp.Or(reports[id], addr)
		}
	}
	return out
}

// Run answers other nodes, and asks them while this node needs it, until ctx ends.
func (g *Gossip) Run(ctx context.Context) error {
	ln, err := g.Listen()
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		<-ctx.Done()
		return ln.Close()
	})
	group.Go(func() error {
		for {
			c, err := ln.Accept()
			if err != nil {
				return nil // closed
			}
			group.Go(func() error {
				defer context.AfterFunc(ctx, func() { _ = c.Close() })()
				g.answer(c)
				return nil
			})
		}
	})
	group.Go(func() error { return g.ask(ctx) })
	return group.Wait()
}

// answer serves one connection.
func (g *Gossip) answer(c net.Conn) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(gossipTimeout))
	var received managerAddrs
	if json.NewDecoder(io.LimitReader(c, maxGossip)).Decode(&received) != nil {
		return
	}
	from, err := netip.ParseAddrPort(c.RemoteAddr().String())
	if err != nil {
		return
	}
	for id, n := range g.Nodes() {
		if n.Mesh.Addr == from.Addr() && received[id] != "" { // the mesh has authenticated the address
			g.learn(id, managerAddrs{id: received[id]})
		}
	}
	known := g.addrs()
	if addr := g.ControlAddr(); addr != "" {
		known[g.NodeID] = addr
	}
	_ = json.NewEncoder(c).Encode(known)
}

// ask calls some nodes in each round, while this node is a manager without a leader.
func (g *Gossip) ask(ctx context.Context) error {
	for ctxtime.Sleep(ctx, gossipEvery) == nil {
		if g.ControlAddr() == "" || !g.Leaderless() {
			continue
		}
		var ask []netip.Addr
		for id, n := range g.Nodes() {
			if id != g.NodeID && n.Mesh.Addr.IsValid() {
				ask = append(ask, n.Mesh.Addr)
			}
		}
		rand.Shuffle(len(ask), func(i, j int) { ask[i], ask[j] = ask[j], ask[i] })
		var wg sync.WaitGroup
		for _, to := range ask[:min(len(ask), gossipPeers)] {
			wg.Go(func() { g.call(ctx, to) })
		}
		wg.Wait()
	}
	return nil
}

// call asks one node, and sends it this node's address if it is a manager.
func (g *Gossip) call(ctx context.Context, to netip.Addr) {
	ctx, cancel := context.WithTimeout(ctx, gossipTimeout)
	defer cancel()
	c, err := g.Dial(ctx, netip.AddrPortFrom(to, GossipPort))
	if err != nil {
		return
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	sent, received := managerAddrs{}, managerAddrs{}
	if addr := g.ControlAddr(); addr != "" {
		sent[g.NodeID] = addr
	}
	if json.NewEncoder(c).Encode(sent) != nil {
		return
	}
	if json.NewDecoder(io.LimitReader(c, maxGossip)).Decode(&received) == nil {
		g.learn(to.String(), received)
	}
}
