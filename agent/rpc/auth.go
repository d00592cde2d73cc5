package rpc

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/meshswarm/meshswarm/secrets"
)

type peerKey struct{}

// PeerFrom returns the verified caller of the request that ctx belongs to; false for callers without a certificate.
func PeerFrom(ctx context.Context) (secrets.Peer, bool) {
	p, ok := ctx.Value(peerKey{}).(secrets.Peer)
	return p, ok
}

// WithPeer returns a context with a peer, also for tests of handlers.
func WithPeer(ctx context.Context, p secrets.Peer) context.Context {
	return context.WithValue(ctx, peerKey{}, p)
}

// logRefusal logs a refusal. It is a warning if the caller may never do that: no honest node tries.
func (s *Server) logRefusal(peer secrets.Peer, access Access, addr string, err error) {
	if errors.Is(err, ErrForbidden) {
		s.logLimiter.Warn(peer.NodeID, "request refused: the node may not do that",
			"addr", addr, "access", access.String(), "err", err)
		return
	}
	if errors.Is(err, ErrOutdated) {
		s.logLimiter.Warn(cmp.Or(peer.NodeID, sourceOf(addr)), "request refused: the node's program is too old",
			"addr", addr, "err", err)
		return
	}
	s.log.Debug("request refused", "addr", addr, "peer", peer.NodeID, "access", access.String(), "err", err)
}

// authenticate returns the sender of r, and an error if it does not have access.
func (s *Server) authenticate(r *http.Request, access Access) (secrets.Peer, error) {
	if r.TLS == nil {
		return secrets.Peer{}, ErrNoCertificate
	}
	peer, err := secrets.PeerOf(*r.TLS)
	if err != nil {
		if access == AccessAnyone && errors.Is(err, secrets.ErrNoCertificate) {
			return secrets.Peer{}, nil
		}
		return secrets.Peer{}, ErrNoCertificate
	}
	if access == AccessAnyone {
		return peer, nil
	}
	return peer, s.check(peer, access)
}

// check returns an error if a verified peer does not have access.
func (s *Server) check(peer secrets.Peer, access Access) error {
	self := s.cfg.Identity()
	if peer.SwarmID != self.SwarmID() {
		return ErrForbidden.With("certificate belongs to another swarm")
	}
	// Connections outlive a CA rotation. Certificates of the old CA must not start anything new after it.
	if !trusts(self, peer) {
		return ErrForbidden.With("the swarm no longer trusts the certificate's CA")
	}
	if access >= AccessManager && peer.Role != secrets.RoleManager {
		return ErrForbidden.With("only managers may")
	}
	err := s.cfg.Allowed(peer, access)
	var refusal *Error
	if err == nil || errors.As(err, &refusal) {
		return err
	}
	return ErrForbidden.With("%v", err)
}

// trusts reports whether a peer's certificate was issued by a CA that this node trusts now.
func trusts(self *secrets.Identity, peer secrets.Peer) bool {
	now := self.Trusts()
	return slices.Contains(now, peer.Issuer) || slices.Contains(now, peer.Root)
}
