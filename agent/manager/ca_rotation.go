package manager

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// NewToken makes a join token for the authority with this certificate.
func NewToken(rootPEM []byte) (string, error) {
	digest, err := secrets.RootDigest(rootPEM)
	if err != nil {
		return "", err
	}
	return secrets.NewToken(digest)
}

// ExternalCA is for swarms whose managers do not have the CA's key (cfssl.CA). Otherwise it is not called.
type ExternalCA interface {
	dispatch.ExternalCA
	// CrossSign requests a certificate for the key of the next CA from the servers of a.
	CrossSign(ctx context.Context, c *state.Cluster, a, next *secrets.Authority) ([]byte, error)
	// CheckServers checks the servers of a request, and returns them with the certificates of their CAs.
	CheckServers(ctx context.Context, present []byte, old, servers []*swarm.ExternalCA) ([]*swarm.ExternalCA, error)
}

// createAuthority returns the root CA of a new swarm: a new one, a given one, or that of the given external servers.
// Those have its key, and sign for a node that has no certificate yet. Certificate and key are removed from ca, which
// every API client can read.
func createAuthority(
	ctx context.Context, external ExternalCA, ca *swarm.CAConfig, now time.Time,
) (*secrets.Authority, error) {
	cert, key := ca.SigningCACert, ca.SigningCAKey
	ca.SigningCACert, ca.SigningCAKey = "", ""
	if len(ca.ExternalCAs) > 0 {
		servers, err := external.CheckServers(ctx, []byte(cert), nil, ca.ExternalCAs)
		if err != nil {
			return nil, err
		}
		ca.ExternalCAs = servers
		cert = cmp.Or(cert, servers[0].CACert)
	}
	if cert == "" {
		return secrets.NewAuthority()
	}
	return secrets.ParseCustomAuthority([]byte(cert), []byte(key), now)
}

// ChangeCA applies a change of the swarm's CA to c: it starts a rotation, or changes the external servers. It fails if
// no key or server could sign afterwards.
func ChangeCA(ctx context.Context, external ExternalCA, c *state.Cluster, want control.CAChange) error {
	if want.Servers != nil {
		servers, err := external.CheckServers(ctx, c.RootCert, c.Spec.CAConfig.ExternalCAs, want.Servers)
		if err != nil {
			return err
		}
		c.Spec.CAConfig.ExternalCAs = servers
	}
	if want.Rotate {
		if err := rotateCA(ctx, external, c, want.Cert, want.Key); err != nil {
			return err
		}
	}
	return testSign(ctx, external, c)
}

// rotateCA starts a rotation to another root CA: the given one, or a new one. It replaces a rotation in progress, and
// cancels it if the current CA is given. Whether a CA is given with its key decides who signs from then on, even if
// nothing else changes.
func rotateCA(ctx context.Context, external ExternalCA, c *state.Cluster, certPEM, keyPEM []byte) error {
	now := time.Now()
	present, err := secrets.ParseAuthority(c.RootCert, c.RootKey)
	if err != nil {
		return err
	}
	var next *secrets.Authority
	if len(certPEM) == 0 {
		next, err = secrets.NewAuthority()
	} else {
		next, err = secrets.ParseCustomAuthority(certPEM, keyPEM, now)
	}
	if err != nil {
		return err
	}
	key, err := next.KeyPEM()
	switch {
	case err != nil:
		return err
	case bytes.Equal(next.CertPEM(), present.CertPEM()):
		c.Rotation, c.RootKey = nil, key
		return nil
	case next.ID() == present.ID():
		//lint:ignore ST1005 Docker's text
		return errors.New("Cannot update to a cert with an identical key")
	case c.Rotation != nil && bytes.Equal(next.CertPEM(), c.Rotation.Cert):
		r := *c.Rotation
		r.Key = key
		c.Rotation = &r
		return nil
	case !present.HasKey() && !next.HasKey():
		return errors.New("rotating from one external CA to a different external CA is not supported: go over to " +
			"an authority of the swarm's own first, with `swarm ca --rotate`")
	}
	var cross []byte
	if present.HasKey() {
		cross, err = present.CrossSign(next, now)
	} else {
		cross, err = external.CrossSign(ctx, c, present, next)
	}
	if err != nil {
		return fmt.Errorf("unable to generate a cross-signed certificate for root rotation: %w", err)
	}
	c.Rotation = &state.RootRotation{Cert: next.CertPEM(), Key: key, ID: next.ID(), Cross: cross}
	return nil
}

// testSign requests a certificate and discards it, if the managers cannot sign themselves: better a failure now than
// when a node needs a certificate.
func testSign(ctx context.Context, external ExternalCA, c *state.Cluster) error {
	signingKey := c.RootKey
	if c.Rotation != nil {
		signingKey = c.Rotation.Key
	}
	if len(signingKey) > 0 {
		return nil
	}
	_, csr, err := secrets.NewKey()
	if err != nil {
		return err
	}
	_, err = dispatch.Sign(ctx, c, external, csr, state.NewID(), swarm.NodeRoleManager, time.Now())
	if refusal, ok := errors.AsType[*rpc.Error](err); ok {
		return fmt.Errorf("an authority whose key the managers do not have needs a server that signs: %s",
			refusal.Message)
	}
	return err
}
