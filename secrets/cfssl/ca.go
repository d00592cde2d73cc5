package cfssl

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// After an error, a server is skipped for a pause that doubles from minOutage to maxOutage. Meanwhile requests fail
	// at once with the last error, instead of each waiting for the same timeout.
	minOutage = time.Second
	maxOutage = 15 * time.Second
)

// CA requests signatures from the servers that have the key of the swarm's CA. It is only called if the managers do not
// have that key (Cluster.RootKey is empty).
type CA struct {
	identity func() *secrets.Identity
	log      *slog.Logger

	mu   sync.Mutex
	down map[string]outage // by URL
}

// New returns a CA that remembers no outages yet. identity returns the certificate that this node presents to the
// servers. It may be nil, or return nil, for a node without one.
func New(identity func() *secrets.Identity, log *slog.Logger) *CA {
	return &CA{identity: identity, log: log}
}

// outage is a server that could not be reached.
type outage struct {
	until time.Time
	pause time.Duration
	err   error
}

// serversOf returns the servers of the CA with an ID. A server without a certificate belongs to the current CA.
func serversOf(c *state.Cluster, servers []*swarm.ExternalCA, id string) []*swarm.ExternalCA {
	var out []*swarm.ExternalCA
	for _, s := range servers {
		its := c.RootID
		if s.CACert != "" {
			its, _ = secrets.RootID([]byte(s.CACert))
		}
		if its == id {
			out = append(out, s)
		}
	}
	return out
}

// Sign implements dispatch.ExternalCA: it tries the servers of the authority in turn.
func (e *CA) Sign(
	ctx context.Context, c *state.Cluster, a *secrets.Authority, csr []byte, nodeID string, role secrets.Role,
) ([]byte, error) {
	return e.request(ctx, serversOf(c, c.Spec.CAConfig.ExternalCAs, a.ID()), a, Request{
		CSR:     string(csr),
		Subject: &Subject{CN: nodeID, Names: []Name{{O: c.ID, OU: string(role)}}},
		// Nodes do not check these. Servers that were set up for Docker's managers may.
		Hosts: []string{string(role), nodeID},
	})
}

// CrossSign requests a certificate for the key of the next CA from the servers of a.
func (e *CA) CrossSign(ctx context.Context, c *state.Cluster, a, next *secrets.Authority) ([]byte, error) {
	csr, err := next.CrossRequest()
	if err != nil {
		return nil, err
	}
	ext, err := secrets.CAExtension()
	if err != nil {
		return nil, err
	}
	cert, err := e.request(ctx, serversOf(c, c.Spec.CAConfig.ExternalCAs, a.ID()), a, Request{
		CSR:     string(csr),
		Profile: ProfileCA,
		Extensions: []Extension{{
			ID:       ext.Id.String(),
			Critical: ext.Critical,
			Value:    hex.EncodeToString(ext.Value),
		}},
	})
	if err != nil {
		return nil, err
	}
	return a.CheckCrossCert(cert, next)
}

func (e *CA) request(
	ctx context.Context, servers []*swarm.ExternalCA, a *secrets.Authority, r Request,
) ([]byte, error) {
	cfg, err := secrets.ExternalCATLS(a.CertPEM(), e.ownIdentity())
	if err != nil {
		return nil, err
	}
	var failed []error
	for _, s := range servers {
		its := r
		its.Profile, its.Label = cmp.Or(r.Profile, s.Options[optionProfile]), s.Options[optionLabel]
		cert, err := e.try(s.URL, func() ([]byte, error) { return Sign(ctx, cfg, s.URL, its) })
		if err == nil {
			return cert, nil
		}
		failed = append(failed, fmt.Errorf("external authority %s: %w", s.URL, err))
	}
	if len(failed) == 0 {
		return nil, errNoServer
	}
	return nil, errors.Join(failed...)
}

// errNoServer: the managers lack the CA's key, and no server is known that has it.
var errNoServer = errors.New("the authority's key is outside of the swarm, and no server is configured that has it")

func (e *CA) ownIdentity() *secrets.Identity {
	if e.identity == nil {
		return nil
	}
	return e.identity()
}

// try calls a server, unless it could not be reached a moment ago.
func (e *CA) try(url string, call func() ([]byte, error)) ([]byte, error) {
	e.mu.Lock()
	last, was := e.down[url]
	e.mu.Unlock()
	if was && time.Now().Before(last.until) {
		return nil, last.err
	}
	cert, err := call()
	e.mu.Lock()
	defer e.mu.Unlock()
	if err == nil || errors.Is(err, ErrRefused) || errors.Is(err, context.Canceled) {
		delete(e.down, url)
		return cert, err
	}
	if e.down == nil {
		e.down = map[string]outage{}
	}
	pause := min(max(2*last.pause, minOutage), maxOutage)
	e.down[url] = outage{until: time.Now().Add(pause), pause: pause, err: err}
	e.log.Warn("an external certificate authority cannot be reached: nodes keep their certificates, and none can join",
		"addr", url, "err", err)
	return nil, err
}

// Options of a server (--external-ca …,KEY=VALUE): the signing profile, and the label of the CA among several.
const (
	optionProfile = "profile"
	optionLabel   = "label"
)

// CheckServers validates the external CA servers that a user has configured. A server that is not in old, and answers,
// must present a certificate signed by its CA. A server without CACert gets present, the current root certificate, so
// that the result still names its CA after a rotation.
func (e *CA) CheckServers(
	ctx context.Context, present []byte, old, servers []*swarm.ExternalCA,
) ([]*swarm.ExternalCA, error) {
	var out []*swarm.ExternalCA
	for _, given := range servers {
		s := *given
		s.CACert = cmp.Or(s.CACert, string(present))
		if err := e.check(ctx, old, &s); err != nil {
			return nil, fmt.Errorf("external authority %s: %w", s.URL, err)
		}
		out = append(out, &s)
	}
	return out, nil
}

func (e *CA) check(ctx context.Context, old []*swarm.ExternalCA, s *swarm.ExternalCA) error {
	if s.Protocol != "" && s.Protocol != swarm.ExternalCAProtocolCFSSL {
		return fmt.Errorf("protocol %q: only cfssl is known", s.Protocol)
	}
	if err := checkURL(s.URL); err != nil {
		return err
	}
	for key := range s.Options {
		if key != optionProfile && key != optionLabel {
			return fmt.Errorf("unknown option %q: there are profile and label", key)
		}
	}
	if s.CACert == "" {
		return errors.New("name the authority's certificate with cacert=FILE: a new swarm has no other")
	}
	if slices.ContainsFunc(old, func(o *swarm.ExternalCA) bool { return o.URL == s.URL && o.CACert == s.CACert }) {
		return nil
	}
	cfg, err := secrets.ExternalCATLS([]byte(s.CACert), e.ownIdentity())
	if err != nil {
		return err
	}
	err = Reach(ctx, cfg, s.URL)
	if failed := (*net.OpError)(nil); errors.As(err, &failed) && failed.Op == "dial" {
		// It may be started later. Whoever needs a signature at once finds out that there is none.
		e.log.Warn("a new external certificate authority does not answer yet", "addr", s.URL, "err", err)
	} else if err != nil {
		return fmt.Errorf("it must answer with a certificate of its own authority: %w", err)
	}
	return nil
}

// ServerStatus is a server, and why it cannot be reached.
type ServerStatus struct{ URL, Err string }

// Probe connects to the servers of the CA that signs now. It returns their status, and the earliest expiry of a node
// certificate, which only they can renew. If the managers have the CA's key, the results are empty.
func (e *CA) Probe(ctx context.Context, view state.View) (servers []ServerStatus, expires time.Time) {
	c := view.Cluster()
	if c == nil {
		return nil, expires
	}
	cert, key, id := c.RootCert, c.RootKey, c.RootID
	if r := c.Rotation; r != nil {
		cert, key, id = r.Cert, r.Key, r.ID
	}
	if len(key) > 0 {
		return nil, expires
	}
	for _, n := range view.Nodes() {
		if !n.CertExpiry.IsZero() && (expires.IsZero() || n.CertExpiry.Before(expires)) {
			expires = n.CertExpiry
		}
	}
	cfg, err := secrets.ExternalCATLS(cert, e.ownIdentity())
	for _, s := range serversOf(c, c.Spec.CAConfig.ExternalCAs, id) {
		reached := err
		if err == nil {
			reached = Reach(ctx, cfg, s.URL)
		}
		status := ServerStatus{URL: s.URL}
		if reached != nil {
			status.Err = reached.Error()
		}
		servers = append(servers, status)
	}
	return servers, expires
}
