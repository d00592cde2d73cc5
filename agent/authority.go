package agent

import (
	"context"
	"errors"
	"log/slog"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/secrets/cfssl"
	"github.com/meshswarm/meshswarm/state"
)

// authority is the swarm's CA as this node's manager uses it, with its own key or at an external server
// (control.Authority).
type authority struct {
	identity *currentIdentity
	cluster  func() *manager.Cluster // nil while no manager runs
	log      *slog.Logger
}

func (a authority) external() *cfssl.CA { return cfssl.New(a.identity.get, a.log) }

// ChangeCA implements control.Authority.
func (a authority) ChangeCA(ctx context.Context, c *state.Cluster, want control.CAChange) error {
	return manager.ChangeCA(ctx, a.external(), c, want)
}

// ProbeCA implements control.Authority.
func (a authority) ProbeCA(ctx context.Context) (probe api.CAProbe) {
	c := a.cluster()
	if c == nil {
		return probe
	}
	servers, expires := a.external().Probe(ctx, c.Store().View())
	probe.Expires = expires
	for _, s := range servers {
		probe.Servers = append(probe.Servers, api.ServerProbe(s))
	}
	return probe
}

// signSelf renews the invalid certificate of a manager that no other manager could renew: it signs with the CA's key,
// or requests a signature from the external CA.
func (a authority) signSelf(ctx context.Context, csr []byte) (dispatch.Signed, error) {
	c := a.cluster()
	if c == nil {
		return dispatch.Signed{}, errors.New("this node does not manage the swarm")
	}
	return c.SignOwn(ctx, a.external(), a.identity.get(), csr)
}
