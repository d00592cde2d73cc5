package dataplane

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// lostAfter is the number of seconds for which a node must be unreachable in the mesh to count as lost. The mesh
	// itself takes 2 s to notice. The sum outlasts an upgrade of either node, even on a starved machine.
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
	// seconds counts the rounds of run, one each second. missed counts, for each node, the consecutive rounds in which
	// it was unreachable. Rounds are counted instead of measuring time, so that a pause of this process makes no node
	// look lost.
	seconds int
	missed  map[netip.Addr]int
	asked   map[netip.Addr]bool
}

// answers reports whether a node is not lost, and has it probed in the next round. While run is not running, no node
// counts as lost: an agent that has handed over in an upgrade has no mesh of its own.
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
		second, cancel := context.WithTimeout(ctx, ctxtime.UntilAligned(time.Second))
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

// count updates the counters for one more second, and returns the nodes that were asked about since its last call.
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

// Answers reports whether another node, given its mesh address, has answered in the last seconds. If no packets went
// there lately, the first call may return true for a lost node. That call starts a probe, so later calls are right.
func (p *Plane) Answers(node netip.Addr) bool { return p.prober.answers(node) }
