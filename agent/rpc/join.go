package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/meshswarm/meshswarm/secrets"
)

const (
	joinTimeout = 20 * time.Second
	maxRoot     = 64 << 10
)

// answerTime is how much longer than its context a join waits for the answer: the swarm may have added the node
// already, and only with the certificate in that answer can the node withdraw.
var answerTime = time.Second

// outlive returns a context that ends some time after its parent.
func outlive(parent context.Context, after time.Duration) (ctx context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() { time.AfterFunc(after, func() { cancel(context.Cause(parent)) }) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// Join makes this machine a member of the swarm that token belongs to, through the manager at addr (host:port). It
// sends nothing secret before it has checked the manager's CA against the token. The identity is in memory only: Save
// it. Join fills in Token and CSR of req.
//
// Errors that callers may distinguish: secrets.ErrToken, secrets.ErrPin (token of another swarm), ErrBadToken,
// ErrUnreachable, *secrets.ClockError, ErrUnavailable. Each text says what the user can do.
func Join(ctx context.Context, addr, token string, req JoinRequest) (*secrets.Identity, JoinResponse, error) {
	id, resp, err := join(ctx, DialTCP, addr, token, req)
	if err != nil {
		if errors.Is(err, ErrProxy) {
			err = fmt.Errorf("%w: check HTTPS_PROXY, and that the proxy allows that port", err)
		} else if errors.Is(err, ErrUnreachable) {
			err = fmt.Errorf("%w: is that node up, and its port open from here?", err)
		}
		return nil, JoinResponse{}, fmt.Errorf("join %s: %w", addr, err)
	}
	return id, resp, nil
}

func join(
	ctx context.Context, dial dialFunc, addr, token string, req JoinRequest,
) (*secrets.Identity, JoinResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	tok, err := secrets.ParseToken(token)
	if err != nil {
		return nil, JoinResponse{}, err
	}
	bundle, err := fetchRoots(ctx, dial, addr)
	if err != nil {
		return nil, JoinResponse{}, err
	}
	root, err := secrets.PinnedRoot(bundle, tok)
	if err != nil {
		return nil, JoinResponse{}, err
	}
	key, csr, err := secrets.NewKey()
	if err != nil {
		return nil, JoinResponse{}, err
	}
	req.Token, req.CSR = tok.Text(), csr
	cfg, err := secrets.JoinTLS(root, ProtoHTTP)
	if err != nil {
		return nil, JoinResponse{}, err
	}
	var resp JoinResponse
	longer, end := outlive(ctx, answerTime)
	defer end()
	if err := callAnonymous(longer, dial, cfg, addr, PathJoin, req, &resp); err != nil {
		return nil, JoinResponse{}, err
	}
	id, err := secrets.NewIdentity(resp.Roots, resp.Certificate, key)
	if err != nil {
		return nil, JoinResponse{}, fmt.Errorf("read the manager's answer: %w", err)
	}
	if id.NodeID() != resp.NodeID || id.SwarmID() != resp.SwarmID {
		return nil, JoinResponse{}, errors.New("read the manager's answer: certificate and answer differ")
	}
	if err := id.CheckTime(time.Now()); err != nil {
		return nil, JoinResponse{}, err
	}
	if id, err = id.WithLock(resp.Lock); err != nil {
		return nil, JoinResponse{}, fmt.Errorf("read the manager's answer: %w", err)
	}
	return id, resp, nil
}

// SwarmOf returns the ID of the swarm that a token belongs to, if the manager at addr is of that swarm. It sends
// nothing of the token.
func SwarmOf(ctx context.Context, addr string, token secrets.Token) (string, error) {
	bundle, err := fetchRoots(ctx, DialTCP, addr)
	if err != nil {
		return "", err
	}
	root, err := secrets.PinnedRoot(bundle, token)
	if err != nil {
		return "", err
	}
	cfg, err := secrets.JoinTLS(root, ProtoHTTP)
	if err != nil {
		return "", err
	}
	conn, err := dialTLS(ctx, DialTCP, addr, cfg)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	manager, err := secrets.ServerOf(conn.ConnectionState())
	return manager.SwarmID, err
}

// fetchRoots returns the certificates of the CAs that a manager trusts. They are not verified yet.
func fetchRoots(ctx context.Context, dial dialFunc, addr string) ([]byte, error) {
	t := newTransport(func(ctx context.Context, addr string) (net.Conn, error) {
		return dialTLS(ctx, dial, addr, secrets.UnverifiedTLS(ProtoHTTP))
	})
	defer t.CloseIdleConnections()
	req, err := newRequest(ctx, http.MethodGet, addr, PathCA, nil)
	if err != nil {
		return nil, err
	}
	resp, err := t.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, readError(resp)
	}
	root, err := io.ReadAll(io.LimitReader(resp.Body, maxRoot))
	if err != nil {
		return nil, fmt.Errorf("fetch the swarm's authority: %w", err)
	}
	return root, nil
}

// callAnonymous makes a call without a client certificate to a manager that cfg verifies, and to the leader if that is
// another one, through the first if need be.
func callAnonymous(ctx context.Context, dial dialFunc, cfg *tls.Config, addr, path string, in, out any) error {
	first := addr
	tunnel := func(ctx context.Context, _, addr string) (net.Conn, error) {
		return dialOrTunnel(ctx, dial, cfg.Clone, addr, func() []string { return []string{first} })
	}
	t := newTransport(func(ctx context.Context, addr string) (net.Conn, error) {
		return dialTLS(ctx, tunnel, addr, cfg.Clone())
	})
	defer t.CloseIdleConnections()
	err := FollowLeader(addr, func(addr string) error { return call(ctx, t, addr, path, in, out) })
	if refusal, ok := errors.AsType[*Error](err); ok && refusal.Leader != "" {
		return ErrUnavailable.With("managers do not agree on who leads; try again in a moment")
	}
	return err
}

// CallAnonymous is Call for a node whose certificate has expired: it presents none, and its request must prove who it
// is. The manager is verified as always. Any manager's address will do: the call goes on to the leader.
func (c *Client) CallAnonymous(ctx context.Context, addr, path string, in, out any) error {
	return callAnonymous(ctx, c.cfg.Dial, c.cfg.Identity().RenewalTLS(ProtoHTTP), addr, path, in, out)
}
