package agent

import (
	"context"
	"errors"
	"time"

	"github.com/meshswarm/meshswarm/agent/cfssl"
	"github.com/meshswarm/meshswarm/agent/config"
	"github.com/meshswarm/meshswarm/agent/dispatch"
	"github.com/meshswarm/meshswarm/agent/internal/node/datadir"
	"github.com/meshswarm/meshswarm/agent/internal/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/secrets"
)

// certRenewer renews the node's certificate, and with it the node's key in the mesh.
type certRenewer struct {
	*dispatch.Renewer
	identity *currentIdentity
	rekeyer  *dataplane.Rekeyer
}

// run keeps the certificate fresh. It returns nil if the node was removed from the swarm, because the session reports
// that.
func (r *certRenewer) run(ctx context.Context) error {
	if err := r.Run(ctx); !errors.Is(err, rpc.ErrRemoved) {
		return err
	}
	return nil
}

// renewed switches to a new certificate, and tells the mesh's rekeyer about it.
func (r *certRenewer) renewed(id *secrets.Identity) error {
	old := r.identity.get()
	if err := r.identity.replace(id); err != nil {
		return err
	}
	r.rekeyer.Renewed(old, id)
	return nil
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
