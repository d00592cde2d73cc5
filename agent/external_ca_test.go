package agent

import (
	"crypto/x509"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/cfssl"
	"github.com/meshswarm/meshswarm/secrets/cfssl/cfssltest"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
	"github.com/meshswarm/meshswarm/state"
)

// newCluster is the object of a swarm with this authority.
func newCluster(t *testing.T, a *secrets.Authority) *state.Cluster {
	t.Helper()
	key, err := a.KeyPEM()
	if err != nil {
		t.Fatal(err)
	}
	return &state.Cluster{ID: secretstest.SwarmID, RootCert: a.CertPEM(), RootKey: key, RootID: a.ID()}
}

func serverOf(s *cfssltest.Server) []*swarm.ExternalCA {
	return []*swarm.ExternalCA{{Protocol: swarm.ExternalCAProtocolCFSSL, URL: s.URL, CACert: string(s.CertPEM)}}
}

// newSignedIdentity requests a node's certificate like a join, and returns its identity.
func newSignedIdentity(t *testing.T, ca *cfssl.CA, c *state.Cluster, role swarm.NodeRole) (*secrets.Identity, error) {
	t.Helper()
	key, csr, err := secrets.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	signed, err := dispatch.Sign(t.Context(), c, ca, csr, state.NewID(), role, time.Now())
	if err != nil {
		return nil, err
	}
	return secrets.NewIdentity(signed.Roots, signed.Cert, key)
}

// A swarm rotates to an external CA, whose key only a server has, and back to a CA of its own.
func TestExternalCA(t *testing.T) {
	s := cfssltest.New(t)
	old := secretstest.Authority(t)
	c := newCluster(t, old)
	self := secretstest.Identity(t, old, "manager1", secrets.RoleManager)
	ca := cfssl.New(func() *secrets.Identity { return self }, slog.New(slog.DiscardHandler))
	change := func(c *state.Cluster, want control.CAChange) error { return manager.ChangeCA(t.Context(), ca, c, want) }

	if err := change(c, control.CAChange{Rotate: true, Cert: s.CertPEM}); err == nil ||
		!strings.Contains(err.Error(), "no server is configured") {
		t.Errorf("an authority without a key and a server: %v", err)
	}
	c = newCluster(t, old)
	if err := change(c, control.CAChange{Rotate: true, Cert: s.CertPEM, Servers: serverOf(s)}); err != nil {
		t.Fatal(err)
	}
	if c.Rotation == nil || len(c.Rotation.Key) != 0 {
		t.Fatalf("%+v", c.Rotation)
	}
	id, err := newSignedIdentity(t, ca, c, swarm.NodeRoleWorker)
	if err != nil {
		t.Fatal(err)
	}
	if id.Peer().Issuer != c.Rotation.ID || id.Role() != secrets.RoleWorker || id.SwarmID() != c.ID {
		t.Errorf("%+v", id.Peer())
	}
	// Nodes that still trust only the old CA accept the certificate.
	if _, err := id.WithRoots(old.CertPEM()); err != nil {
		t.Error(err)
	}
	if got := s.Clients(); len(got) != 2 || got[0] != "manager1" {
		t.Errorf("the server saw %q", got)
	}

	// The leader does this when all nodes have certificates of the new CA.
	c.RootCert, c.RootKey, c.RootID, c.Rotation = c.Rotation.Cert, c.Rotation.Key, c.Rotation.ID, nil
	other := cfssltest.New(t)
	err = change(
		c.Clone(),
		control.CAChange{Rotate: true, Cert: other.CertPEM, Servers: append(serverOf(s), serverOf(other)...)},
	)
	if err == nil ||
		!strings.Contains(err.Error(), "rotating from one external CA to a different external CA is not supported") {
		t.Errorf("from one external CA to another: %v", err)
	}
	if err := change(c.Clone(), control.CAChange{Servers: serverOf(other)}); err == nil ||
		!strings.Contains(err.Error(), "no server is configured") {
		t.Errorf("a server of another authority instead: %v", err)
	}

	back := c.Clone()
	if err := change(back, control.CAChange{Rotate: true, Cert: s.CertPEM, Key: s.KeyPEM}); err != nil ||
		len(back.RootKey) == 0 ||
		back.Rotation != nil {
		t.Errorf("with its key: %v", err)
	}
	if err := change(c, control.CAChange{Rotate: true}); err != nil {
		t.Fatalf("back to an authority of the swarm's own: %v", err)
	}
	if id, err = newSignedIdentity(t, ca, c, swarm.NodeRoleManager); err != nil || id.Peer().Issuer != c.Rotation.ID {
		t.Fatalf("%v", err)
	}
	if _, err := id.WithRoots(s.CertPEM); err != nil {
		t.Errorf("for nodes that trust only the external CA: %v", err)
	}
}

func TestCreateWithExternalCA(t *testing.T) {
	s := cfssltest.New(t)
	create := func(spec swarm.Spec) (*state.Cluster, error) {
		ca := cfssl.New(nil, slog.New(slog.DiscardHandler))
		created, err := manager.CreateSwarm(t.Context(), time.Now(), manager.SwarmConfig{Spec: spec}, ca)
		if err != nil {
			return nil, err
		}
		batch, err := created.Batch(time.Now())
		if err != nil {
			return nil, err
		}
		return batch.Ops[0].Object.(*state.Cluster), nil
	}
	spec := manager.DefaultSpec()
	spec.CAConfig.ExternalCAs = serverOf(s)
	c, err := create(spec)
	if err != nil {
		t.Fatal(err)
	}
	if len(c.RootKey) != 0 || string(c.RootCert) != string(s.CertPEM) {
		t.Error("the swarm has a CA of its own")
	}

	given := manager.DefaultSpec()
	given.CAConfig.SigningCACert, given.CAConfig.SigningCAKey = string(s.CertPEM), string(s.KeyPEM)
	if c, err = create(given); err != nil {
		t.Fatal(err)
	}
	if len(c.RootKey) == 0 || string(c.RootCert) != string(s.CertPEM) ||
		c.Spec.CAConfig.SigningCACert+c.Spec.CAConfig.SigningCAKey != "" {
		t.Errorf("a given CA: %+v", c.Spec.CAConfig)
	}

	spec.CAConfig.ExternalCAs = []*swarm.ExternalCA{{URL: s.URL}}
	if _, err := create(spec); err == nil || !strings.Contains(err.Error(), "cacert=FILE") {
		t.Errorf("without the CA's certificate: %v", err)
	}
}

// Certificates that differ from the request are rejected.
func TestExternalCAProfiles(t *testing.T) {
	s := cfssltest.New(t)
	authority, err := secrets.ParseCustomAuthority(s.CertPEM, nil, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c := newCluster(t, authority)
	c.Spec.CAConfig.ExternalCAs = serverOf(s)
	ca := cfssl.New(nil, slog.New(slog.DiscardHandler))
	for want, profile := range map[string]func(*x509.Certificate){
		"does not name one node": func(c *x509.Certificate) { c.Subject.OrganizationalUnit = nil },
		"swarm-manager other":    func(c *x509.Certificate) { c.Subject.CommonName = "other" },
		"it is for a CA":         func(c *x509.Certificate) { c.IsCA = true },
		"server auth": func(c *x509.Certificate) {
			c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		},
	} {
		s.Profile(profile)
		if _, err := newSignedIdentity(t, ca, c, swarm.NodeRoleManager); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%v, want one with %q", err, want)
		}
	}
	s.Profile(nil)
	if _, err := newSignedIdentity(t, ca, c, swarm.NodeRoleManager); err != nil {
		t.Error(err)
	}
	s.Stop()
	for range 2 { // the second request does not wait for the server
		if _, err := newSignedIdentity(t, ca, c, swarm.NodeRoleWorker); err == nil ||
			!strings.Contains(err.Error(), s.URL) {
			t.Errorf("%v does not name the server", err)
		}
	}
}
