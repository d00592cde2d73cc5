package agent

import (
	"context"
	"time"

	"github.com/meshswarm/meshswarm/agent/ctxtime"
	"github.com/meshswarm/meshswarm/agent/internal/host"
)

// The advertised address is looked up again every lookupEvery, and every lookupLost while a way is gone.
const lookupEvery, lookupLost = 10 * time.Second, 2 * time.Second

// followAddr makes the node advertise another address when its own has changed, until ctx ends. Tasks and their
// connections do not notice that; a manager joins raft again with the new address.
func (m *membership) followAddr(ctx context.Context) error {
	s := m.settings
	m.addrLost()
	for last := time.Now(); ctxtime.Sleep(ctx, lookupLost) == nil; {
		if !m.addrLost() && m.connected.Load() && len(m.plane.Mesh.Unreached()) == 0 && time.Since(last) < lookupEvery {
			continue
		}
		last = time.Now()
		old := s.Advertised()
		now, err := s.AddrNow(ctx, old)
		if err != nil || now == old || !now.Addr().IsGlobalUnicast() { // the last one is the best guess
			continue
		}
		s.Logger.Info("this node has another address now", "addr", now.String())
		s.MoveTo(now)
		m.facts.SetAddr(now)
		m.supervisor.Restart()
	}
	return nil
}

// addrLost reports whether the machine had the address that the node advertises, and has it no longer. That of a NAT it
// never had.
func (m *membership) addrLost() bool {
	addr := m.settings.Advertised().Addr()
	if host.CheckAddr(addr) == nil {
		m.hadAddr.Store(&addr)
		return false
	}
	had := m.hadAddr.Load()
	return had != nil && *had == addr
}
