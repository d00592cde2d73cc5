package secrets

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"
)

// newMember returns an identity that a has signed, and that trusts roots.
func newMember(t *testing.T, a *Authority, node string, role Role, roots []byte) *Identity {
	t.Helper()
	key, csr, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := a.Sign(csr, node, "swarm1", role, time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	i, err := NewIdentity(roots, cert, key)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

// connect connects a client to a manager, and returns the client as the manager sees it.
func connect(t *testing.T, client, server *Identity) (Peer, error) {
	t.Helper()
	_, ss, clientErr, serverErr := handshake(t, server.ServerTLS("h2"), client.ClientTLS("h2"))
	if err := errors.Join(clientErr, serverErr); err != nil {
		return Peer{}, err
	}
	return PeerOf(ss)
}

// TestCARotation: during a CA rotation, nodes at every stage trust each other. Afterwards no node trusts the old CA.
func TestCARotation(t *testing.T) {
	old, next := mustAuthority(t), mustAuthority(t)
	cross, err := old.CrossSign(next, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	both := slices.Concat(old.CertPEM(), next.CertPEM())
	crossSigned := next.WithCrossCert(cross)
	stages := map[string]struct{ manager, worker *Identity }{}
	for name, s := range map[string]struct {
		signer *Authority
		roots  []byte
	}{
		"before":             {old, old.CertPEM()},
		"renewed, old roots": {crossSigned, old.CertPEM()},
		"renewed":            {crossSigned, both},
	} {
		stages[name] = struct{ manager, worker *Identity }{
			newMember(t, s.signer, "m", RoleManager, s.roots), newMember(t, s.signer, "w", RoleWorker, s.roots),
		}
	}
	for a, from := range stages {
		for b, to := range stages {
			peer, err := connect(t, from.worker, to.manager)
			if err != nil {
				t.Errorf("%s → %s: %v", a, b, err)
				continue
			}
			if want := from.worker.Peer().Issuer; peer.Issuer != want || peer.NodeID != "w" {
				t.Errorf("%s → %s: issuer %q, not %q", a, b, peer.Issuer, want)
			}
		}
	}
	after, err := stages["renewed"].manager.WithRoots(next.CertPEM())
	if err != nil {
		t.Fatal(err)
	}
	if got := after.Trusts(); !slices.Equal(got, []string{next.ID()}) || after.Peer().Issuer != next.ID() {
		t.Errorf("trusts %v, issuer %s", got, after.Peer().Issuer)
	}
	if _, err := connect(t, stages["renewed"].worker, after); err != nil {
		t.Errorf("renewed worker → manager after the rotation: %v", err)
	}
	joined := newMember(t, next, "w2", RoleWorker, next.CertPEM())
	if _, err := connect(t, joined, stages["renewed"].manager); err != nil {
		t.Errorf("new worker after the rotation → manager that does not know of its end: %v", err)
	}
	if _, err := connect(t, stages["before"].worker, after); err == nil {
		t.Error("a certificate of the old CA is accepted after the rotation")
	}
	if _, err := stages["before"].worker.WithRoots(next.CertPEM()); !errors.Is(err, ErrForeign) {
		t.Errorf("a node may distrust the CA of its own certificate: %v", err)
	}
	if _, err := old.CrossSign(old, time.Now()); err == nil {
		t.Error("a CA has cross-signed its own key")
	}
	again, err := next.CrossSign(mustAuthority(t), time.Now())
	if err != nil || len(again) == 0 {
		t.Errorf("the next rotation: %v", err)
	}
}

// customCA returns a certificate like those of openssl, modified by change.
func customCA(t *testing.T, key crypto.Signer, change func(*x509.Certificate)) (cert []byte) {
	t.Helper()
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "corp"},
		NotBefore:             time.Now().Add(-time.Minute),
		NotAfter:              time.Now().Add(800 * 24 * time.Hour),
		BasicConstraintsValid: true,
		IsCA:                  true,
	}
	if change != nil {
		change(template)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: typeCert, Bytes: der})
}

func TestGivenAuthority(t *testing.T) {
	ec, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	sec1, err := x509.MarshalECPrivateKey(ec)
	if err != nil {
		t.Fatal(err)
	}
	pkcs8, err := encodeKey(ec)
	if err != nil {
		t.Fatal(err)
	}
	ecPEM := slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "EC PARAMETERS", Bytes: []byte{6}}),
		pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: sec1}),
	)
	rsaPEM := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(rsaKey)})
	cert := customCA(t, ec, nil)
	changed := func(change func(*x509.Certificate)) []byte { return customCA(t, ec, change) }
	const dataOnly = x509.KeyUsageDigitalSignature
	inAnHour, in300Days := time.Now().Add(time.Hour), time.Now().Add(300*24*time.Hour)
	for name, c := range map[string]struct {
		cert, key []byte
		want      string
	}{
		"openssl ecparam":   {cert, ecPEM, ""},
		"pkcs8":             {cert, pkcs8, ""},
		"rsa":               {customCA(t, rsaKey, nil), rsaPEM, ""},
		"another key":       {cert, rsaPEM, "certificate key mismatch"},
		"two certificates":  {slices.Concat(cert, cert), ecPEM, "cannot contain multiple certificates"},
		"no certificate":    {[]byte("x"), ecPEM, "could not parse the desired CA certificate"},
		"no key":            {cert, []byte("x"), "malformed private key"},
		"not a CA":          {changed(func(c *x509.Certificate) { c.IsCA = false }), ecPEM, "not an authority's"},
		"expires too soon":  {changed(func(c *x509.Certificate) { c.NotAfter = in300Days }), ecPEM, "expires too soon"},
		"not valid yet":     {changed(func(c *x509.Certificate) { c.NotBefore = inAnHour }), ecPEM, "not valid"},
		"path length 0":     {changed(func(c *x509.Certificate) { c.MaxPathLenZero = true }), ecPEM, "path length 0"},
		"key for data only": {changed(func(c *x509.Certificate) { c.KeyUsage = dataOnly }), ecPEM, "authority"},
	} {
		a, err := ParseCustomAuthority(c.cert, c.key, time.Now())
		if c.want != "" {
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		// It can be stored and parsed again, and the swarm can change to it and back.
		key, err := a.KeyPEM()
		if err != nil {
			t.Fatal(err)
		}
		back, err := ParseAuthority(a.CertPEM(), key)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		old := mustAuthority(t)
		cross, err := old.CrossSign(back, time.Now())
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		m := newMember(t, old, "m", RoleManager, old.CertPEM())
		w := newMember(t, back.WithCrossCert(cross), "w", RoleWorker, old.CertPEM())
		if _, err := connect(t, w, m); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := back.CrossSign(old, time.Now()); err != nil {
			t.Errorf("%s: back to the old CA: %v", name, err)
		}
	}
}

func TestProof(t *testing.T) {
	a := mustAuthority(t)
	now := time.Now()
	node := mustIdentity(t, a, "w", RoleWorker, now, 90*24*time.Hour)
	_, csr, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	proof, err := node.Prove(csr)
	if err != nil {
		t.Fatal(err)
	}
	day := 24 * time.Hour
	for after, want := range map[time.Duration]error{0: nil, 91 * day: nil, 179 * day: nil, 181 * day: ErrTooLate} {
		peer, err := CheckProof(a.CertPEM(), "swarm1", proof, csr, now.Add(after))
		if !errors.Is(err, want) || (want == nil && peer.NodeID != "w") {
			t.Errorf("after %s: %v, %v", after, peer, err)
		}
	}
	other := append(bytes.Clone(csr), '\n')
	if _, err := CheckProof(a.CertPEM(), "swarm1", proof, other, now); !errors.Is(err, ErrForeign) {
		t.Errorf("another request: %v", err)
	}
	foreign, err := mustIdentity(t, mustAuthority(t), "w", RoleWorker, now, time.Hour).Prove(csr)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := CheckProof(a.CertPEM(), "swarm1", foreign, csr, now); !errors.Is(err, ErrForeign) {
		t.Errorf("another swarm: %v", err)
	}
	foreign.Certificate = proof.Certificate
	if _, err := CheckProof(a.CertPEM(), "swarm1", foreign, csr, now); !errors.Is(err, ErrForeign) {
		t.Errorf("a certificate without its key: %v", err)
	}
	short := mustIdentity(t, a, "w", RoleWorker, now, time.Hour)
	if proof, err = short.Prove(csr); err != nil {
		t.Fatal(err)
	}
	if _, err := CheckProof(a.CertPEM(), "swarm1", proof, csr, now.Add(6*day)); err != nil {
		t.Errorf("a week's grace: %v", err)
	}
}
