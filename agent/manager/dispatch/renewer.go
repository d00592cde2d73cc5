package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/secrets"
)

// renewBackoff is the pause after a renewal has failed.
var renewBackoff = ctxtime.Backoff{First: 5 * time.Second, Max: 10 * time.Minute}

const (
	// maxWait is the longest timer: timers notice neither a suspended machine nor a clock that is set.
	maxWait = time.Minute
	// maxExpiredBackoff is for a node whose certificate has expired: it can do nothing else.
	maxExpiredBackoff = 10 * time.Second
)

// RenewerConfig is the configuration of a Renewer.
type RenewerConfig struct {
	RPC      *rpc.Client
	Managers func() []string
	Identity func() *secrets.Identity
	// Replace saves the new identity and makes it the current one.
	Replace func(*secrets.Identity) error
	// Self, if set, signs a request with the swarm's CA in this manager's own store. Without it a swarm could not
	// recover when the certificates of all managers have expired. It returns an error if this node has no such store.
	Self   func(ctx context.Context, csr []byte) (Signed, error)
	Clock  Clock // nil: the machine's
	Logger *slog.Logger
}

// Renewer replaces a node's certificate at a random point between 50 and 80 % of its validity, so that not all nodes do
// it at once, and when Renew is called.
type Renewer struct {
	cfg  RenewerConfig
	log  *slog.Logger
	wake chan struct{}

	// Used by Run: when which identity is to be renewed.
	identity *secrets.Identity
	renewAt  time.Time
	failed   bool // the last attempt
}

// NewRenewer returns a Renewer; Run starts it.
func NewRenewer(cfg RenewerConfig) (*Renewer, error) {
	if cfg.RPC == nil || cfg.Managers == nil || cfg.Identity == nil || cfg.Replace == nil {
		return nil, errors.New("dispatch: a Renewer needs RPC, Managers, Identity and Replace")
	}
	cfg.Clock = cmp.Or[Clock](cfg.Clock, systemClock{})
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Renewer{cfg: cfg, log: cfg.Logger.With("component", "renewal"), wake: make(chan struct{}, 1)}, nil
}

// Renew makes Run renew the certificate soon. It never blocks.
func (r *Renewer) Renew() {
	wakeup.Send(r.wake)
}

// Run renews the certificate in time until ctx ends. After an error it tries again, with a pause that doubles from 5 s
// to ten minutes.
//
// A node whose certificate has expired proves that it has the key (POST /v1/return). The managers accept that proof
// after the expiry for as long as the certificate was valid. A manager that gets no answer signs for itself. The same
// holds for a certificate that has not begun.
func (r *Renewer) Run(ctx context.Context) error {
	wait, backoff := r.due(), renewBackoff.First
	for {
		fired, stop := r.cfg.Clock.Timer(r.cfg.Clock.Now().Add(min(wait, maxWait)))
		select {
		case <-ctx.Done():
			stop()
			return nil
		case <-fired:
			if wait > maxWait {
				wait = r.remaining(wait - maxWait)
				continue
			}
		case <-r.wake:
			stop()
		}
		err := r.RenewOnce(ctx)
		r.failed = err != nil
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			wait, backoff = r.due(), renewBackoff.First
			r.log.Info("certificate renewed",
				"node", r.cfg.Identity().NodeID(), "role", string(r.cfg.Identity().Role()))
		case errors.Is(err, rpc.ErrRemoved):
			return err
		default:
			if expired := r.cfg.Identity().CheckTime(r.cfg.Clock.Now()); expired != nil {
				err = fmt.Errorf("%w: %w", expired, err)
				backoff = min(backoff, maxExpiredBackoff)
			}
			r.log.Warn("renew certificate", "err", err, "dur", backoff)
			wait, backoff = backoff, renewBackoff.Next(backoff)
		}
	}
}

// remaining returns how much longer Run waits, when a part of its wait has passed and rest is left. That wait may be
// the pause after an error, which only a certificate that is no longer valid cuts short.
func (r *Renewer) remaining(rest time.Duration) time.Duration {
	isValid := r.cfg.Identity().CheckTime(r.cfg.Clock.Now()) == nil
	if r.failed && isValid {
		return rest
	}
	return r.due()
}

// due returns the time until the next renewal.
func (r *Renewer) due() time.Duration {
	id := r.cfg.Identity()
	if id.IsEarly(r.cfg.Clock.Now()) {
		return 0
	}

	if id != r.identity {
		validity := id.Expiry().Sub(id.Issued())
		r.identity, r.renewAt = id, id.Issued().Add(validity/2+rand.N(validity*3/10+1))
	}
	return max(r.renewAt.Sub(r.cfg.Clock.Now()), 0)
}

// RenewOnce makes one attempt to replace the certificate. It must not be called while Run runs.
func (r *Renewer) RenewOnce(ctx context.Context) error {
	key, csr, err := secrets.NewKey()
	if err != nil {
		return err
	}
	old := r.cfg.Identity()
	resp, err := r.request(ctx, old, csr)
	if err != nil {
		return err
	}
	next, err := old.Renewed(resp.Certificate, key)
	if err != nil {
		return err
	}
	if next, err = next.WithRoots(resp.Roots); err != nil {
		return err
	}
	// A certificate that is not valid by this clock would lock the node out of the swarm until the clocks agree.
	if err := next.CheckTime(r.cfg.Clock.Now()); err != nil {
		return fmt.Errorf("the leader's clock and this one are apart, so the present certificate stays: "+
			"%w, and the leader's", err)
	}
	if resp.Lock.Version > next.Lock().Version {
		if next, err = next.WithLock(resp.Lock); err != nil {
			return err
		}
	}
	return r.cfg.Replace(next)
}

// request gets a certificate for csr.
func (r *Renewer) request(ctx context.Context, old *secrets.Identity, csr []byte) (renewResponse, error) {
	var resp renewResponse
	expired := old.CheckTime(r.cfg.Clock.Now())
	if expired == nil {
		err := callLeader(ctx, r.cfg.RPC, r.cfg.Managers(), rpc.PathRenew, renewRequest{CSR: csr}, &resp)
		return resp, err
	}
	proof, err := old.Prove(csr)
	if err != nil {
		return resp, err
	}
	err = withLeader(ctx, r.cfg.Managers(), func(ctx context.Context, addr string) error {
		return r.cfg.RPC.CallAnonymous(ctx, addr, rpc.PathReturn, renewRequest{CSR: csr, Proof: &proof}, &resp)
	})
	var refusal *rpc.Error
	forbidden := errors.As(err, &refusal) && refusal.Status == http.StatusForbidden
	if err == nil || r.cfg.Self == nil || forbidden {
		return resp, err
	}
	signed, selfErr := r.cfg.Self(ctx, csr)
	if selfErr != nil {
		return resp, fmt.Errorf("%w; and this manager cannot sign for itself yet: %w", err, selfErr)
	}
	r.log.Warn("no manager answers and this one's certificate is not valid: it signs for itself", "err", err)
	return renewResponse{Certificate: signed.Cert, Roots: signed.Roots}, nil
}
