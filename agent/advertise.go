package agent

import (
	"context"
	"net/netip"
	"time"

	"github.com/meshswarm/meshswarm/agent/ctxtime"
)

// The advertised address is looked up again every lookupEvery, and every lookupLost while a way is gone.
const lookupEvery, lookupLost = 10 * time.Second, 2 * time.Second

// advertised returns the control port as others see it at present.
func (s *settings) advertised() netip.AddrPort {
	if s.moved != nil && s.moved.Load() != nil {
		return *s.moved.Load()
	}
	return s.advertise
}

// followAddr makes the node advertise another address when its own has changed, until ctx ends. Tasks and their
// connections do not notice that; a manager joins raft again with the new address.
func (m *membership) followAddr(ctx context.Context) error {
	s := m.settings
	m.addrLost()
	for last := time.Now(); ctxtime.Sleep(ctx, lookupLost) == nil; {
		if !m.addrLost() && m.connected.Load() && len(m.mesh.Unreached()) == 0 && time.Since(last) < lookupEvery {
			continue
		}
		last = time.Now()
		old := s.advertised()
		now, err := s.addrNow(ctx, old)
		if err != nil || now == old || !now.Addr().IsGlobalUnicast() { // the last one is the best guess
			continue
		}
		s.Logger.Info("this node has another address now", "addr", now.String())
		s.moved.Store(&now)
		m.facts.setAddr(now)
		m.supervisor.Restart()
	}
	return nil
}

// addrLost reports whether the machine had the address that the node advertises, and has it no longer. That of a NAT it
// never had.
func (m *membership) addrLost() bool {
	addr := m.settings.advertised().Addr()
	if checkHasAddr(addr) == nil {
		m.hadAddr.Store(&addr)
		return false
	}
	had := m.hadAddr.Load()
	return had != nil && *had == addr
}

// addrNow returns what a host name or an interface in --advertise-addr stands for. An address that the node has chosen
// itself stays for as long as the machine has it.
func (s *settings) addrNow(ctx context.Context, old netip.AddrPort) (netip.AddrPort, error) {
	if s.AdvertiseAddr != "" {
		return hostPort(s.AdvertiseAddr, s.listen.Port(), func(name string) (netip.Addr, error) {
			return lookupHost(ctx, name, old.Addr())
		})
	}
	if !s.listen.Addr().IsUnspecified() {
		return old, nil
	}
	if checkHasAddr(s.advertise.Addr()) == nil { // also after a time without it
		return s.advertise, nil
	}
	ip, err := ownAddr()
	return netip.AddrPortFrom(ip, old.Port()), err
}
