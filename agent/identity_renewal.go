package agent

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/cfssl"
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
	next, err := signOffline(ctx, s, id)
	if err != nil {
		log.Warn("the certificate has expired while the node was off, and it cannot sign another one itself: it "+
			"asks the other managers", "state", err.Error())
		return id
	}
	log.Warn("the certificate has expired while the node was off: it has signed another one for itself")
	return next
}

// signOffline signs and saves a manager's next certificate, with the state on its disk.
func signOffline(ctx context.Context, s config.Settings, id *secrets.Identity) (*secrets.Identity, error) {
	external := cfssl.New(func() *secrets.Identity { return id }, s.Logger)
	next, err := manager.SignOffline(ctx, external, s.Path(datadir.Raft), id)
	if err != nil {
		return nil, err
	}
	return next, next.Save(s.Path(datadir.Certs))
}

// renewEarly replaces the certificate of a node that starts with one that has not begun. A manager signs its own. If
// that fails, and on workers, it asks the managers. It returns id if none of that works, and the node then waits.
func renewEarly(ctx context.Context, s config.Settings, managers []string, id *secrets.Identity) *secrets.Identity {
	var next *secrets.Identity
	var err error
	if id.Role() == secrets.RoleManager {
		next, err = signOffline(ctx, s, id)
	}
	if next == nil || err != nil {
		if s.Join != "" {
			managers = append(slices.Clone(managers), s.Join)
		}
		next, err = askForCertificate(ctx, s, managers, id)
	}
	if err != nil {
		s.Logger.Debug("replace a certificate that has not begun", "node", id.NodeID(), "err", err)
		return id
	}

	s.Logger.Warn("a wrong clock has left a certificate that has not begun: it was replaced", "node", id.NodeID(),
		"err", id.CheckTime(time.Now()))
	return next
}

// askForCertificate gets and saves the next certificate of a node that does not run yet.
func askForCertificate(
	ctx context.Context, s config.Settings, managers []string, id *secrets.Identity,
) (next *secrets.Identity, err error) {
	current := func() *secrets.Identity { return id }
	proxy, _ := rpc.ProxyFromEnvironment()
	client, err := rpc.NewClient(rpc.ClientConfig{Identity: current, Dial: proxy.DialNode})
	if err != nil {
		return nil, err
	}
	defer client.Close()

	renewer, err := dispatch.NewRenewer(dispatch.RenewerConfig{
		RPC:      client,
		Managers: func() []string { return managers },
		Identity: current,
		Replace: func(renewed *secrets.Identity) error {
			next = renewed
			return renewed.Save(s.Path(datadir.Certs))
		},
	})
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, 2*askTime)
	defer cancel()
	err = renewer.RenewOnce(ctx)
	return next, err
}
