package manager

import (
	"context"
	"errors"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// SignOwn signs this manager's next certificate, when no other manager could renew the invalid one in id: with the CA's
// key, or by a request to the external CA.
func (c *Cluster) SignOwn(
	ctx context.Context, external dispatch.ExternalCA, id *secrets.Identity, csr []byte,
) (dispatch.Signed, error) {
	return signWithOwnState(ctx, external, c.store.View(), id, csr)
}

// signWithOwnState signs a manager's certificate with the state that the manager has.
func signWithOwnState(
	ctx context.Context, external dispatch.ExternalCA, view state.View, id *secrets.Identity, csr []byte,
) (dispatch.Signed, error) {
	c, n := view.Cluster(), view.Node(id.NodeID())
	if c == nil || n == nil {
		return dispatch.Signed{}, errors.New("this node is not in the swarm's state on its disk")
	}

	now := time.Now()
	return dispatch.Sign(ctx, dispatch.Outlasting(c, id.Expiry(), now), external, csr, n.ID, n.Role, now)
}

// SignOffline makes a manager's next identity from the raft state in dir, which must not be in use.
func SignOffline(
	ctx context.Context, external dispatch.ExternalCA, dir string, id *secrets.Identity,
) (*secrets.Identity, error) {
	seal, err := secrets.NewSealer(id.StorageKeys()...)
	if err != nil {
		return nil, err
	}
	found, err := raft.Salvage(dir, seal)
	if err != nil {
		return nil, err
	}
	key, csr, err := secrets.NewKey()
	if err != nil {
		return nil, err
	}
	signed, err := signWithOwnState(ctx, external, found.Store.View(), id, csr)
	if err != nil {
		return nil, err
	}
	next, err := id.Renewed(signed.Cert, key)
	if err != nil {
		return nil, err
	}
	if next.Role() != secrets.RoleManager {
		return nil, errors.New("the node is no manager any more")
	}
	return next.WithRoots(signed.Roots)
}
