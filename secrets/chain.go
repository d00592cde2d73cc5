package secrets

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
)

// maxCerts is the largest number of certificates in a file: two CAs, or a node's and the cross-signed one of its CA.
const maxCerts = 2

// RootID identifies a CA by the digest of its public key, in 50 characters of base36. Two CAs never have the same key,
// and the ID does not depend on the chain that a certificate was verified with.
func RootID(certPEM []byte) (string, error) {
	cert, err := parseRoot(certPEM)
	if err != nil {
		return "", err
	}
	return keyID(cert), nil
}

func keyID(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return base36(sum[:], digestLen)
}

func encodeCert(cert *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: typeCert, Bytes: cert.Raw})
}

func poolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certs {
		pool.AddCert(c)
	}
	return pool
}

// parseCerts parses one or more certificates, and refuses any other content.
func parseCerts(data []byte) ([]*x509.Certificate, error) {
	if len(data) > maxPEM {
		return nil, fmt.Errorf("parse certificate: %d bytes are too many", len(data))
	}
	var out []*x509.Certificate
	for rest := data; len(out) == 0 || len(bytes.TrimSpace(rest)) > 0; {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if block == nil {
			return nil, errors.New("parse certificate: no PEM block")
		}
		if block.Type != typeCert || len(out) == maxCerts {
			return nil, fmt.Errorf("parse certificate: want at most %d PEM blocks, each a %s", maxCerts, typeCert)
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("parse certificate: %w", err)
		}
		out = append(out, cert)
	}
	return out, nil
}

// parseRoots parses the certificates of one or more CAs. It does not check the time.
func parseRoots(data []byte) ([]*x509.Certificate, error) {
	certs, err := parseCerts(data)
	if err != nil {
		return nil, fmt.Errorf("read authority: %w", err)
	}
	for _, c := range certs {
		if err := checkRoot(c); err != nil {
			return nil, err
		}
	}
	return certs, nil
}

// issuerOf returns the CA that signed the first certificate of a chain: a trusted one, or one that the rest of the
// chain connects to a trusted one. It does not check the time.
func issuerOf(chain, trusted []*x509.Certificate) (*x509.Certificate, error) {
	err := errors.New("no authority")
	for _, root := range trusted {
		if err = chain[0].CheckSignatureFrom(root); err == nil {
			return root, nil
		}
		for _, c := range chain[1:] {
			// The order matters. A key that no trusted CA has signed may be so long that checking a signature with it
			// takes seconds.
			if c.CheckSignatureFrom(root) == nil && chain[0].CheckSignatureFrom(c) == nil {
				return c, nil
			}
		}
	}
	return nil, fmt.Errorf("%w: %w", ErrForeign, err)
}
