package netstack

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/netstack/gate"
)

// gateOf returns the gate before a service's published ports, or nil.
func (p *publisher) gateOf(service string) *gate.Gate {
	return p.run.proxy.cfg.Gates.Of(service, netip.Addr{})
}

// admitClient is proxyRun.admit for a client of a service, which may take the place of one that waits at its gate.
func (p *publisher) admitClient(claim budget.Claim) bool {
	if !p.gateOf(claim.Service).Displace(p.run.proxy.budget, claim) {
		return p.run.admit(claim)
	}

	p.run.admitted.Add(1)
	return true
}

// cause describes a client of the port.
func (p *publishedPort) cause(client netip.AddrPort) gate.Cause {
	return func() string {
		return fmt.Sprintf("a client of port %d/%s from %s", p.key.port, p.key.protocol, client.Addr().Unmap())
	}
}

// holdUDP forwards a datagram when the gate has opened. The client has entered the gate, and leaves it here.
func (p *publishedPort) holdUDP(g *gate.Gate, s *udpSocket, c udpClient, payload []byte) {
	run := p.pub.run
	claim := udpClaim(p.table.Load().serviceID, c.client.Addr())
	claim.Bytes += int64(len(payload))
	if !run.admit(claim) {
		g.Leave()
		return
	}

	payload = slices.Clone(payload)
	end := func() {
		g.Leave()
		run.release(claim)
	}
	isWaiting := run.spawn(func() {
		defer end()
		if g.Wait(run.ctx) != nil {
			return
		}

		p.resuming.Lock()
		defer p.resuming.Unlock()
		p.forward(s, c, payload)
	})
	if !isWaiting {
		end()
	}
}
