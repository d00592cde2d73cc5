package cert

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const (
	day               = 24 * time.Hour
	authorityLifetime = 20 * 365 * day
	siteLifetime      = 90 * day
	// backdate allows for clients whose clocks are behind.
	backdate = time.Hour
)

// authorityAt returns the swarm's own CA for sites, valid for at least the lifetime of a certificate signed now. It
// returns a if a qualifies. Otherwise it makes a new CA certificate, with the key of a unless a is nil, so that clients
// can trust either certificate. Users add the CA to their browsers, so its constraints leave it no power over public
// names, IP addresses, code or mail.
func authorityAt(a *state.SiteAuthority, swarmID string, now time.Time) (*state.SiteAuthority, error) {
	if a == nil {
		_, keyPEM, err := newKey()
		if err != nil {
			return nil, err
		}
		a = &state.SiteAuthority{Key: keyPEM}
	}
	if ca := leafOf(a.Cert); ca != nil && !now.Before(ca.NotBefore) && now.Add(siteLifetime).Before(ca.NotAfter) {
		return a, nil
	}
	key, err := parseKey(a.Key)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:                     pkix.Name{CommonName: "meshswarm sites " + swarmID},
		NotBefore:                   now.Add(-backdate),
		NotAfter:                    now.Add(authorityLifetime),
		KeyUsage:                    x509.KeyUsageCertSign,
		ExtKeyUsage:                 []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid:       true,
		IsCA:                        true,
		MaxPathLenZero:              true,
		PermittedDNSDomainsCritical: true,
		PermittedDNSDomains:         sitespec.PrivateDomains,
		PermittedEmailAddresses:     []string{"invalid"}, // not every client heeds the key usage of a root
		ExcludedIPRanges: []*net.IPNet{
			{IP: net.IPv4zero.To4(), Mask: net.CIDRMask(0, 32)},
			{IP: net.IPv6zero, Mask: net.CIDRMask(0, 128)},
		},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("make the authority for sites: %w", err)
	}
	return &state.SiteAuthority{Cert: encodeChain(der), Key: a.Key}, nil
}

// sign makes the next key and chain of a certificate, in PEM.
func sign(a *state.SiteAuthority, c *state.Certificate, now time.Time) (chain, keyPEM []byte, err error) {
	ca, err := tls.X509KeyPair(a.Cert, a.Key)
	if err != nil {
		return nil, nil, fmt.Errorf("read the authority for sites: %w", err)
	}
	key, keyPEM, err := newKeyFor(c.ForTasks)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject:               pkix.Name{Organization: []string{"meshswarm site"}},
		DNSNames:              []string{c.Host},
		NotBefore:             now.Add(-backdate),
		NotAfter:              now.Add(siteLifetime),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
	}, ca.Leaf, key.Public(), ca.PrivateKey)
	if err != nil {
		return nil, nil, fmt.Errorf("sign the certificate of %s: %w", c.Host, err)
	}
	return encodeChain(der), keyPEM, nil
}

// newKeyFor makes a key for sites, or for tasks. Those get RSA, which some mail servers still require of their peers.
func newKeyFor(tasks bool) (key crypto.Signer, text []byte, err error) {
	if !tasks {
		return newKey()
	}

	key, err = rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, nil, err
	}
	text, err = encodeKey(key)
	return key, text, err
}

func newKey() (key crypto.Signer, text []byte, err error) {
	key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	text, err = encodeKey(key)
	return key, text, err
}

func encodeKey(key crypto.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

// parseKey reads what newKey has made.
func parseKey(text []byte) (crypto.Signer, error) {
	if block, _ := pem.Decode(text); block != nil {
		key, _ := x509.ParsePKCS8PrivateKey(block.Bytes)
		if signer, ok := key.(crypto.Signer); ok {
			return signer, nil
		}
	}
	return nil, errors.New("a stored key cannot be read")
}

// leafOf returns the first certificate of a chain in PEM; nil if there is none.
func leafOf(chain []byte) (leaf *x509.Certificate) {
	if block, _ := pem.Decode(chain); block != nil {
		leaf, _ = x509.ParseCertificate(block.Bytes)
	}
	return leaf
}

func encodeChain(ders ...[]byte) (text []byte) {
	for _, der := range ders {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return text
}
