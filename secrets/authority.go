package secrets

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"time"
)

const (
	// authorityValidity is how long a root certificate is valid.
	authorityValidity = 20 * 365 * 24 * time.Hour
	// backdate is how long a certificate is already valid when it is made, for nodes whose clocks are behind.
	backdate = time.Hour
	// DefaultValidity is how long a node certificate is valid if the swarm's spec does not say.
	DefaultValidity = 90 * 24 * time.Hour
)

// Authority is a swarm's certificate authority: the root certificate and its key, unless an external CA has the key
// (HasKey).
type Authority struct {
	cert *x509.Certificate
	key  crypto.Signer
	// chain (PEM) is appended to each signed certificate: see WithCrossCert.
	chain []byte
}

// AuthorityStart returns the beginning of a CA that is made now. A CA cannot be renewed, so it must not begin in the
// future if the clock is ahead. It therefore begins before this program existed. A clock that was never set is earlier
// still.
func AuthorityStart(now time.Time) time.Time {
	return earlier(now.Add(-backdate), time.Date(2025, time.January, 1, 0, 0, 0, 0, time.UTC))
}

// NewAuthority makes a new CA.
func NewAuthority() (*Authority, error) { return newAuthority(time.Now()) }

func newAuthority(now time.Time) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make authority key: %w", err)
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{CommonName: "swarm-ca"},
		NotBefore:             AuthorityStart(now),
		NotAfter:              now.Add(authorityValidity),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLen:            1, // for the next CA, during a rotation (CrossSign)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("sign authority: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("read authority back: %w", err)
	}
	return &Authority{cert: cert, key: key}, nil
}

// ParseAuthority parses the results of CertPEM and KeyPEM. If keyPEM is empty, an external CA has the key.
func ParseAuthority(certPEM, keyPEM []byte) (*Authority, error) {
	cert, err := parseRoot(certPEM)
	if err != nil {
		return nil, err
	}
	if len(keyPEM) == 0 {
		return &Authority{cert: cert}, nil
	}
	key, err := parseSigner(keyPEM)
	if err != nil {
		return nil, fmt.Errorf("read authority: %w", err)
	}
	if !samePublic(key.Public(), cert.PublicKey) {
		return nil, fmt.Errorf("read authority: %w", errAuthorityKey)
	}
	return &Authority{cert: cert, key: key}, nil
}

// parseRoot parses a self-signed CA certificate. It does not check the time.
func parseRoot(certPEM []byte) (*x509.Certificate, error) {
	cert, err := parseCert(certPEM)
	if err != nil {
		return nil, fmt.Errorf("read authority: %w", err)
	}
	return cert, checkRoot(cert)
}

// CertPEM returns the root certificate.
func (a *Authority) CertPEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: typeCert, Bytes: a.cert.Raw})
}

// KeyPEM returns the root key (PKCS#8), which must be stored only in the managers' sealed state. It is empty if an
// external CA has the key.
func (a *Authority) KeyPEM() ([]byte, error) {
	if !a.HasKey() {
		return nil, nil
	}
	return encodeKey(a.key)
}

// HasKey reports whether this node can sign. Otherwise an external CA signs: see CheckCertificate.
func (a *Authority) HasKey() bool { return a.key != nil }

// Digest returns the SHA-256 of the root certificate (DER) in 50 characters of base36, as in every join token.
func (a *Authority) Digest() string { return digestOf(a.cert) }

func digestOf(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.Raw)
	return base36(sum[:], digestLen)
}

// ID returns the RootID of the certificate.
func (a *Authority) ID() string { return keyID(a.cert) }

// Sign returns a node certificate for the key of a request: common name nodeID, organization swarmID, organizational
// unit role. It is valid from an hour before now until now plus validity, but not longer than the CA. All names in the
// request are ignored. Errors about the request are ErrRequest. After WithCrossCert, the cross-signed certificate
// follows.
func (a *Authority) Sign(
	csrPEM []byte, nodeID, swarmID string, role Role, validity time.Duration, now time.Time,
) ([]byte, error) {
	public, err := requestKey(csrPEM)
	if err != nil {
		return nil, err
	}
	usage := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	switch {
	case !a.HasKey():
		return nil, errExternalKey
	case !validID.MatchString(nodeID), !validID.MatchString(swarmID):
		return nil, fmt.Errorf("sign certificate: node and swarm ID must be lower case letters and digits")
	case role == RoleManager:
		usage = append(usage, x509.ExtKeyUsageServerAuth)
	case role != RoleWorker:
		return nil, fmt.Errorf("sign certificate: unknown role %q", role)
	}
	if validity <= 0 {
		return nil, fmt.Errorf("sign certificate: validity of %s", validity)
	}
	if err := checkTime("the swarm's authority certificate", a.cert, now); err != nil {
		return nil, fmt.Errorf("sign certificate: %w", err)
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: serial,
		Subject: pkix.Name{
			CommonName:         nodeID,
			Organization:       []string{swarmID},
			OrganizationalUnit: []string{string(role)},
		},
		NotBefore:             now.Add(-backdate),
		NotAfter:              earlier(now.Add(validity), a.cert.NotAfter),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           usage,
		BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, public, a.key)
	if err != nil {
		return nil, fmt.Errorf("sign certificate: %w", err)
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: typeCert, Bytes: der}), a.chain...), nil
}

// requestKey returns the public key of a request, after checking that its holder has signed the request.
func requestKey(csrPEM []byte) (*ecdsa.PublicKey, error) {
	block, err := decodeBlock(csrPEM, typeCSR)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRequest, err)
	}
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRequest, err)
	}
	public, ok := csr.PublicKey.(*ecdsa.PublicKey)
	if !ok || public.Curve != elliptic.P256() {
		return nil, fmt.Errorf("%w: key is not ECDSA P-256", ErrRequest)
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRequest, err)
	}
	return public, nil
}

func newSerial() (*big.Int, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, fmt.Errorf("make serial number: %w", err)
	}
	return serial.Add(serial, big.NewInt(1)), nil
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
