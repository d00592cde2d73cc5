package access

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/secrets"
)

const (
	authorityValidity = 20 * 365 * 24 * time.Hour

	typeCert    = "CERTIFICATE"
	typeRequest = "CERTIFICATE REQUEST"
	typeKey     = "PRIVATE KEY"
)

// ErrRequest means that a certificate request is invalid.
var ErrRequest = errors.New("bad certificate request: it must be PEM, for an ECDSA P-256 key, and signed with it")

// Authority signs the certificates of users, which are for clients only, and those of managers' APIs, which are for
// servers only.
type Authority struct {
	cert *x509.Certificate
	key  any
}

// authorityName is the common name of every authority, as in the stored ones.
const authorityName = "meshswarm people"

// NewAuthority returns the certificate and the key of a new authority, PEM.
func NewAuthority(now time.Time) (certPEM, keyPEM []byte, err error) {
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: authorityName},
		NotBefore:             secrets.AuthorityStart(now),
		NotAfter:              now.Add(authorityValidity),
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, nil, fmt.Errorf("make the authority for users: %w", err)
	}
	return encode(typeCert, der), keyPEM, nil
}

// ParseAuthority parses the results of NewAuthority.
func ParseAuthority(certPEM, keyPEM []byte) (*Authority, error) {
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("read the authority for users: %w", err)
	}
	return &Authority{cert: pair.Leaf, key: pair.PrivateKey}, nil
}

// NewKey returns a user's key, and the request for its certificate, PEM.
func NewKey() (keyPEM, requestPEM []byte, err error) {
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return nil, nil, fmt.Errorf("make a certificate request: %w", err)
	}
	return keyPEM, encode(typeRequest, der), nil
}

// Sign returns a user's certificate for the key of a request, and its Fingerprint. The names in the request are
// ignored. An error about the request is ErrRequest.
func (a *Authority) Sign(requestPEM []byte, name string, now, expires time.Time) ([]byte, string, error) {
	block, _ := pem.Decode(requestPEM)
	if block == nil || block.Type != typeRequest {
		return nil, "", ErrRequest
	}
	request, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return nil, "", ErrRequest
	}
	public, ok := request.PublicKey.(*ecdsa.PublicKey)
	if !ok || public.Curve != elliptic.P256() || request.CheckSignature() != nil {
		return nil, "", ErrRequest
	}
	der, err := x509.CreateCertificate(rand.Reader, leaf(name, x509.ExtKeyUsageClientAuth, now, expires), a.cert,
		public, a.key)
	if err != nil {
		return nil, "", fmt.Errorf("sign the certificate of %s: %w", name, err)
	}
	return encode(typeCert, der), Fingerprint(der), nil
}

// ServerTLS returns the configuration of a manager's API, with a new key and a certificate for hosts, which are names
// and IP addresses. It accepts only clients with a certificate of the authority.
func (a *Authority) ServerTLS(hosts []string, now time.Time) (*tls.Config, error) {
	key, _, err := newKey()
	if err != nil {
		return nil, err
	}
	template := leaf("meshswarm manager", x509.ExtKeyUsageServerAuth, now, a.cert.NotAfter)
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else if api.ValidHost(host) {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, key.Public(), a.key)
	if err != nil {
		return nil, fmt.Errorf("sign the API's certificate: %w", err)
	}
	users := x509.NewCertPool()
	users.AddCert(a.cert)
	return &tls.Config{
		Certificates:           []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		ClientCAs:              users,
		ClientAuth:             tls.RequireAndVerifyClientCert,
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true,
		NextProtos:             []string{"http/1.1"}, // attach and exec hijack the connection, which HTTP/2 cannot do
	}, nil
}

// Fingerprint identifies a certificate (DER).
func Fingerprint(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

// leaf returns the template of a certificate. It begins as early as an authority, because nobody would replace it if
// the clock was ahead.
func leaf(name string, usage x509.ExtKeyUsage, now, expires time.Time) *x509.Certificate {
	return &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             secrets.AuthorityStart(now),
		NotAfter:              expires,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{usage},
		BasicConstraintsValid: true,
	}
}

func newKey() (*ecdsa.PrivateKey, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("make a key: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, fmt.Errorf("make a key: %w", err)
	}
	return key, encode(typeKey, der), nil
}

func encode(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}
