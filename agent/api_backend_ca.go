package agent

import (
	"context"
	"errors"

	"github.com/meshswarm/meshswarm/agent/cfssl"
	"github.com/meshswarm/meshswarm/agent/internal/control"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// ChangeCA implements control.Authority.
func (d *daemon) ChangeCA(ctx context.Context, c *state.Cluster, want control.CAChange) error {
	m := d.membership()
	if m == nil {
		return errors.New("this node is in no swarm")
	}
	return manager.ChangeCA(ctx, cfssl.New(m.identity.get, m.settings.Logger), c, want)
}

// ProbeCA implements control.Authority.
func (d *daemon) ProbeCA(ctx context.Context) (probe ownapi.CAProbe) {
	m := d.membership()
	if m == nil {
		return probe
	}
	c := m.supervisor.Cluster()
	if c == nil {
		return probe
	}
	servers, expires := cfssl.New(m.identity.get, m.settings.Logger).Probe(ctx, c.Store().View())
	probe.Expires = expires
	for _, s := range servers {
		probe.Servers = append(probe.Servers, ownapi.ServerProbe(s))
	}
	return probe
}
