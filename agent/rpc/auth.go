package rpc

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"

	"github.com/meshswarm/meshswarm/raft/state"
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

// levelHeader has the level that the caller's program supports (state.Level). Programs of 0.1 do not send it.
const levelHeader = "Meshswarm-Level"

func withLevel(h http.Header) http.Header {
	h = h.Clone()
	if h == nil {
		h = http.Header{}
	}
	h.Set(levelHeader, strconv.Itoa(state.Level))
	return h
}

// LevelOf returns the level that the caller's program supports.
func LevelOf(r *http.Request) int {
	level, err := strconv.Atoi(r.Header.Get(levelHeader))
	if err != nil {
		return 1
	}
	return level
}

// CheckLevel refuses callers whose program is too old for a swarm at this level: they would misunderstand the answers.
func CheckLevel(r *http.Request, swarm int) error {
	if level := LevelOf(r); level < swarm {
		return ErrOutdated.With("the swarm is at level %d, the program knows %d", swarm, level)
	}
	return nil
}

// checkLevel is CheckLevel for all but two routes: a joining node must be able to verify the manager, and for sessions
// package dispatch checks the level itself, to store why the node is down.
func (s *Server) checkLevel(r *http.Request) error {
	if s.cfg.Level == nil || r.URL.Path == PathCA || r.URL.Path == PathSession {
		return nil
	}
	return CheckLevel(r, s.cfg.Level())
}
