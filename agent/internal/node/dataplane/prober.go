package dataplane

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/internal/node/meshport"
	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	// lostAfter is for how many seconds the mesh must not have reached a node until that counts as lost. The mesh
	// itself takes 2 s to notice. Together that outlasts an upgrade of either node, also on a starved machine.
	lostAfter = 9
	// probePort is where every node that can have sites accepts connections in the mesh.
	probePort = meshport.PassedTLS
)

// prober finds out which other nodes are lost, without a leader. The mesh notices that only while packets go to a node,
// so the prober connects to those that somebody asks about.
type prober struct {
	nodes     func() map[string]state.AssignedNode
	reachable func(node netip.Addr) bool
	dial      func(ctx context.Context, to netip.AddrPort) (net.Conn, error)

	mu sync.Mutex
	// seconds is how long run has run, and missed for how many of them in a row each node was not reached. They are
	// counted instead of measured, so that a pause of this process loses no node.
	seconds int
	missed  map[netip.Addr]int
	asked   map[netip.Addr]bool
}

// answers reports whether a node is not lost. While run does not run, none is: a retired agent has no mesh of its own.
func (p *prober) answers(node netip.Addr) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	missed, known := p.missed[node]
	if known {
		p.asked[node] = true
	} else {
		missed = p.seconds
	}
	return missed < lostAfter || p.reachable(node)
}

func (p *prober) run(ctx context.Context) {
	for ctx.Err() == nil {
		second, cancel := context.WithTimeout(ctx, time.Second)
		var probes sync.WaitGroup
		for node := range p.count() {
			probes.Go(func() {
				if c, err := p.dial(second, netip.AddrPortFrom(node, probePort)); err == nil {
					_ = c.Close()
				}
			})
		}
		<-second.Done()
		cancel()
		probes.Wait()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.seconds, p.missed = 0, nil
}

// count adds a second, and returns the nodes that were asked about in it.
func (p *prober) count() (asked map[netip.Addr]bool) {
	nodes := p.nodes()
	missed := make(map[netip.Addr]int, len(nodes))
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range nodes {
		missed[n.Mesh.Addr] = 0
		if !p.reachable(n.Mesh.Addr) {
			missed[n.Mesh.Addr] = p.missed[n.Mesh.Addr] + 1
		}
	}
	asked, p.asked = p.asked, map[netip.Addr]bool{}
	p.seconds, p.missed = p.seconds+1, missed
	return asked
}

// Answers reports whether another node, given its mesh address, has answered in the last seconds. The first call after
// a quiet time may be too hopeful, but has the node checked.
func (p *Plane) Answers(node netip.Addr) bool { return p.prober.answers(node) }
