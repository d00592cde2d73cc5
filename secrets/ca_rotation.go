package secrets

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"time"
)

// minAuthorityLeft is how long a custom CA must still be valid.
const minAuthorityLeft = 365 * 24 * time.Hour

// Errors of ParseCustomAuthority, with Docker's texts if it has them.
var (
	errAuthorityKey  = errors.New("certificate key mismatch")
	errAuthorityOne  = errors.New("the desired CA certificate cannot contain multiple certificates")
	errAuthoritySoon = errors.New("CA certificate expires too soon")
	errAuthorityPath = errors.New("the CA certificate allows no CA below it (path length 0), " +
		"so the swarm could never change its CA again: make it without a path length")
)

// ParseCustomAuthority parses a CA that a user provides, and checks that a swarm can use it: one self-signed
// certificate that may sign others and is valid now and for another year, with its key (ECDSA, or RSA with at least
// 2048 bits; PKCS#8, SEC 1 or PKCS#1, not encrypted). If keyPEM is empty, it is an external CA.
func ParseCustomAuthority(certPEM, keyPEM []byte, now time.Time) (*Authority, error) {
	certs, err := parseCerts(certPEM)
	if err != nil {
		return nil, fmt.Errorf("could not parse the desired CA certificate: %w", err)
	}
	if len(certs) != 1 {
		return nil, errAuthorityOne
	}
	cert := certs[0]
	if err := checkRoot(cert); err != nil {
		return nil, err
	}
	var key crypto.Signer
	if len(keyPEM) > 0 {
		if key, err = parseSigner(keyPEM); err != nil {
			return nil, fmt.Errorf("malformed private key: %w", err)
		}
	}
	switch {
	case key != nil && !samePublic(key.Public(), cert.PublicKey):
		return nil, errAuthorityKey
	case now.Before(cert.NotBefore):
		return nil, checkTime("the CA certificate", cert, now)
	case cert.NotAfter.Before(now.Add(minAuthorityLeft)):
		return nil, errAuthoritySoon
	case cert.KeyUsage != 0 && cert.KeyUsage&x509.KeyUsageCertSign == 0:
		return nil, errors.New("the CA certificate's key usage does not allow it to sign certificates")
	case cert.MaxPathLen == 0:
		return nil, errAuthorityPath
	}
	return &Authority{cert: cert, key: key}, nil
}

// CrossSign returns a certificate for the key of next, signed by a. Nodes that trust a also accept certificates signed
// by next, if this certificate is appended to them (WithCrossCert). It is valid as long as both CAs are.
func (a *Authority) CrossSign(next *Authority, now time.Time) ([]byte, error) {
	if !a.HasKey() {
		return nil, errExternalKey
	}
	if a.cert.MaxPathLen == 0 {
		return nil, errors.New("cross-sign authority: the swarm's CA may not sign another one")
	}
	if a.ID() == next.ID() {
		return nil, errors.New("cross-sign authority: both have the same key")
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber:          serial,
		RawSubject:            next.cert.RawSubject,
		SubjectKeyId:          next.cert.SubjectKeyId,
		NotBefore:             AuthorityStart(now),
		NotAfter:              earlier(next.cert.NotAfter, a.cert.NotAfter),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, next.cert.PublicKey, a.key)
	if err != nil {
		return nil, fmt.Errorf("cross-sign authority: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: typeCert, Bytes: der}), nil
}

// WithCrossCert returns a copy of this CA that appends cross to every certificate that it signs. cross is the result of
// another CA's CrossSign for this CA.
func (a *Authority) WithCrossCert(cross []byte) *Authority {
	return &Authority{cert: a.cert, key: a.key, chain: cross}
}

// checkRoot checks that a certificate is a self-signed CA's.
func checkRoot(cert *x509.Certificate) error {
	if !cert.IsCA || !cert.BasicConstraintsValid {
		return fmt.Errorf("read authority: certificate is not an authority's")
	}
	if err := cert.CheckSignatureFrom(cert); err != nil {
		return fmt.Errorf("read authority: not self-signed: %w", err)
	}
	return nil
}

// parseSigner parses a CA's key. Its errors never contain key material.
func parseSigner(keyPEM []byte) (crypto.Signer, error) {
	if len(keyPEM) > maxPEM {
		return nil, fmt.Errorf("%d bytes are too many", len(keyPEM))
	}
	for rest := keyPEM; ; {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if block == nil {
			return nil, errors.New("no private key in PEM form")
		}
		var key any
		var err error
		switch block.Type {
		case "EC PARAMETERS": // openssl writes them before the key
			continue
		case "EC PRIVATE KEY":
			key, err = x509.ParseECPrivateKey(block.Bytes)
		case "RSA PRIVATE KEY":
			key, err = x509.ParsePKCS1PrivateKey(block.Bytes)
		case typeKey:
			key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
		default:
			return nil, errors.New("not a private key, or one that is encrypted")
		}
		if err != nil {
			return nil, errors.New("the private key cannot be read: is it encrypted, or damaged?")
		}
		return strongKey(key)
	}
}

func strongKey(key any) (crypto.Signer, error) {
	switch k := key.(type) {
	case *ecdsa.PrivateKey:
		if k.Curve == elliptic.P256() || k.Curve == elliptic.P384() || k.Curve == elliptic.P521() {
			return k, nil
		}
		return nil, errors.New("unsupported ECDSA key parameters")
	case *rsa.PrivateKey:
		if k.N.BitLen() >= 2048 {
			return k, nil
		}
		return nil, errors.New("unsupported RSA key parameters")
	}
	return nil, errors.New("unknown or unsupported private key algorithm")
}

func samePublic(a crypto.PublicKey, b any) bool {
	k, ok := a.(interface{ Equal(crypto.PublicKey) bool })
	return ok && k.Equal(b)
}
