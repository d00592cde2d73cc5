package cert

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/meshswarm/meshswarm/agent/site/dnszone"
	"github.com/meshswarm/meshswarm/state"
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
		PermittedDNSDomains:         dnszone.PrivateDomains,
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

// sign makes a key and a certificate for a host, in PEM.
func sign(a *state.SiteAuthority, host string, now time.Time) (chain, keyPEM []byte, err error) {
	ca, err := tls.X509KeyPair(a.Cert, a.Key)
	if err != nil {
		return nil, nil, fmt.Errorf("read the authority for sites: %w", err)
	}
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject:               pkix.Name{Organization: []string{"meshswarm site"}},
		DNSNames:              []string{host},
		NotBefore:             now.Add(-backdate),
		NotAfter:              now.Add(siteLifetime),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
	}, ca.Leaf, key.Public(), ca.PrivateKey)
	if err != nil {
		return nil, nil, fmt.Errorf("sign the certificate of %s: %w", host, err)
	}
	return encodeChain(der), keyPEM, nil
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
