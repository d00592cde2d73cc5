package agent

import (
	"context"
	"errors"
	"time"

	"github.com/meshswarm/meshswarm/agent/cfssl"
	"github.com/meshswarm/meshswarm/agent/config"
	"github.com/meshswarm/meshswarm/agent/dispatch"
	"github.com/meshswarm/meshswarm/agent/internal/datadir"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/secrets"
)

// signSelf renews the expired certificate of a manager that no other manager could renew: it signs with the CA's key,
// or requests a signature from the external CA.
func (m *membership) signSelf(ctx context.Context, csr []byte) (dispatch.Signed, error) {
	c := m.supervisor.Cluster()
	if c == nil {
		return dispatch.Signed{}, errors.New("this node does not manage the swarm")
	}
	return c.SignOwn(ctx, cfssl.New(m.identity.get, m.settings.Logger), csr)
}

// renewExpired renews the certificate of a node that starts with an expired one. A manager signs its own, with the
// state on its disk: if the certificates of all managers have expired, none can ask another. If that fails, and on
// workers, the running node asks the managers (dispatch.Renewer).
func renewExpired(ctx context.Context, s config.Settings, id *secrets.Identity, now time.Time) *secrets.Identity {
	log := s.Logger.With("node", id.NodeID(), "err", id.CheckTime(now))
	if id.Role() != secrets.RoleManager {
		log.Warn("the certificate has expired while the node was off: it asks the managers for another one")
		return id
	}
	external := cfssl.New(func() *secrets.Identity { return id }, log)
	next, err := manager.SignOffline(ctx, external, s.Path(datadir.Raft), id)
	if err == nil {
		err = next.Save(s.Path(datadir.Certs))
	}
	if err != nil {
		log.Warn("the certificate has expired while the node was off, and it cannot sign another one itself: it "+
			"asks the other managers", "state", err.Error())
		return id
	}
	log.Warn("the certificate has expired while the node was off: it has signed another one for itself")
	return next
}
