package secrets

import (
	"bytes"
	"crypto/x509"
	"testing"
	"time"
)

// A program for version 0.1 can still rotate the CA and sign a certificate.
func TestOldNames(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	now := time.Now()
	old, err := NewAuthority()
	check(err)
	made, err := NewAuthority()
	check(err)
	nextKey, err := made.KeyPEM()
	check(err)
	next, err := GivenAuthority(made.CertPEM(), nextKey, now)
	check(err)
	if !next.Holds() {
		t.Error("the authority lacks its key")
	}

	request, err := next.Request()
	check(err)
	block, err := decodeBlock(request, typeCSR)
	check(err)
	parsed, err := x509.ParseCertificateRequest(block.Bytes)
	check(err)
	extension, err := AuthorityExtension()
	check(err)
	if !parsed.Extensions[0].Id.Equal(extension.Id) {
		t.Errorf("the request has the extensions %v", parsed.Extensions)
	}
	cross, err := old.CrossSign(next, now)
	check(err)
	cross, err = old.AcceptCross(cross, next)
	check(err)

	key, csr, err := NewKey()
	check(err)
	cert, err := next.Sign(csr, "node", "swarm", RoleWorker, time.Hour, now)
	check(err)
	chain, _, err := next.Through(cross).Accept(cert, csr, "node", "swarm", RoleWorker, now)
	check(err)
	id, err := NewIdentity(old.CertPEM(), chain, key)
	check(err)
	id, err = id.Trusting(next.CertPEM())
	check(err)
	if !bytes.Equal(id.RootPEM(), next.CertPEM()) {
		t.Error("the identity does not trust the next authority")
	}
	toCA, err := AuthorityTLS(next.CertPEM(), id)
	check(err)
	if toCA.GetClientCertificate == nil || id.ReturnTLS("h2").NextProtos[0] != "h2" {
		t.Error("a TLS configuration lacks what was asked for")
	}
}
