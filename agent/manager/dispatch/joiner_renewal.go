package dispatch

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// renewRequest and renewResponse are the bodies of POST /v1/renew and /v1/return. Only the latter has a Proof, instead
// of the client certificate that has expired.
type renewRequest struct {
	CSR   []byte         `json:"csr"`
	Proof *secrets.Proof `json:"proof,omitempty"`
}

type renewResponse struct {
	Certificate []byte `json:"certificate"`
	// Roots are the certificates of the CAs that the node must trust.
	Roots []byte `json:"roots"`
	// Lock seals a manager's key.
	Lock secrets.Lock `json:"lock,omitzero"`
}

// ServeRenew is the handler of POST /v1/renew: a member gets a new certificate for itself, with its role in the store.
func (j *Joiner) ServeRenew(w http.ResponseWriter, r *http.Request) {
	j.serveRenewal(w, r, func(renewRequest) (secrets.Peer, error) {
		peer, ok := rpc.PeerFrom(r.Context())
		if !ok {
			return peer, rpc.ErrNoCertificate
		}
		return peer, nil
	})
}

// ServeReturn is the handler of POST /v1/return: a member whose certificate has expired, or has not begun, proves that
// it has the key, and gets a new one as in ServeRenew. A removed node is no longer in the store, and gets nothing.
func (j *Joiner) ServeReturn(w http.ResponseWriter, r *http.Request) {
	j.serveRenewal(w, r, func(req renewRequest) (secrets.Peer, error) {
		if req.Proof == nil {
			return secrets.Peer{}, rpc.ErrBadRequest.With("no proof")
		}
		cluster := j.cfg.Store.View().Cluster()
		if cluster == nil {
			return secrets.Peer{}, rpc.ErrUnavailable.With("it is still starting")
		}
		peer, err := secrets.CheckProof(rootsOf(cluster), cluster.ID, *req.Proof, req.CSR, j.cfg.Clock.Now())
		if err != nil {
			return peer, rpc.ErrForbidden.With("%v", err)
		}
		if _, removed := cluster.RemovedNodes[peer.NodeID]; removed {
			return peer, rpc.ErrRemoved
		}
		return peer, nil
	})
}

func (j *Joiner) serveRenewal(
	w http.ResponseWriter, r *http.Request, authenticate func(renewRequest) (secrets.Peer, error),
) {
	var req renewRequest
	_, release, err := j.acquire(r, &req)
	if err != nil {
		rpc.WriteError(w, err)
		return
	}
	defer release()
	peer, err := authenticate(req)
	if err == nil && !j.renewals.allow(peer.NodeID) {
		err = rpc.ErrTooMany.With("at most %d certificates in a minute", maxRenewals)
	}
	var resp renewResponse
	var until time.Time
	if req.Proof != nil {
		until = peer.Expiry
	}
	if err == nil {
		resp, err = j.renew(r.Context(), peer.NodeID, req.CSR, until)
	}
	if err != nil {
		j.logLimiter.Warn(cmp.Or(peer.NodeID, remoteHost(r)), "renewal refused", "addr", r.RemoteAddr, "err", err)
		rpc.WriteError(w, err)
		return
	}
	rpc.WriteJSON(w, resp)
}

// renew stores the expiry of a new certificate before the node gets it: a node that is removed must be refused for as
// long as any of its certificates is valid. until is for Outlasting.
func (j *Joiner) renew(ctx context.Context, nodeID string, csr []byte, until time.Time) (renewResponse, error) {
	var resp renewResponse
	err := state.Transact(ctx, j.cfg.Store, j.cfg.Proposer.Propose, func(v state.View) (state.Batch, error) {
		cluster, old := v.Cluster(), v.Node(nodeID)
		if cluster == nil || old == nil {
			return state.Batch{}, rpc.ErrUnknownNode
		}

		now := j.cfg.Clock.Now()
		signed, err := Sign(ctx, Outlasting(cluster, until, now), j.cfg.ExternalCA, csr, nodeID, old.Role, now)
		if err != nil {
			return state.Batch{}, err
		}
		resp = renewResponse{Certificate: signed.Cert, Roots: signed.Roots}
		if resp.Lock, err = lockFor(cluster, old.Role); err != nil {
			return state.Batch{}, err
		}
		if !signed.Expiry.After(old.CertExpiry) {
			return state.Batch{}, nil
		}

		n := old.Clone()
		n.CertExpiry = signed.Expiry
		return state.UpdateBatch(n, j.cfg.Clock.Now()), nil
	})
	if _, ok := errors.AsType[*state.ProposalError](err); ok {
		return renewResponse{}, rpc.ErrUnavailable.With("renew certificate: %v", err)
	}
	if err != nil {
		return renewResponse{}, err
	}
	return resp, nil
}

// Outlasting returns the settings with which Sign replaces a certificate that is not valid now, and ends at until. If
// that certificate has not begun, this clock may be the wrong one. So the new certificate does not end before it, and
// stays valid when the clock is corrected.
func Outlasting(c *state.Cluster, until, now time.Time) *state.Cluster {
	if until.Sub(now) <= cmp.Or(c.Spec.CAConfig.NodeCertExpiry, secrets.DefaultValidity) {
		return c
	}

	longer := *c
	longer.Spec.CAConfig.NodeCertExpiry = until.Sub(now)
	return &longer
}
