package site

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// defaultOf returns the host that has a site with the option default, or "". The managers allow only one.
func defaultOf(hosts map[string][]*site) (found string) {
	for host, sites := range hosts {
		if slices.ContainsFunc(sites, func(s *site) bool { return s.Default }) {
			found = max(found, host)
		}
	}
	return found
}

// orDefault returns the host whose sites answer for a name.
func (rs *routes) orDefault(name string) string {
	if rs.defaultHost != "" && rs.sitesOf(name) == nil {
		return rs.defaultHost
	}
	return name
}

// certificate is tls.Config.GetCertificate. A name without a certificate gets the default host's, or else a temporary
// one. Load balancers and CDNs that do not check it then reach the sites, the health path, and the CA's challenges.
func (s *Server) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if cert, err := s.cfg.Keys.Certificate(hello); cert != nil || err != nil {
		return cert, err
	}
	rs := s.routes.Load()
	sites := rs.sitesOf(strings.ToLower(hello.ServerName))
	if sites != nil && !slices.ContainsFunc(sites, func(s *site) bool { return !s.HTTP }) {
		return nil, nil // the client gets the alert "unrecognized name", and may fall back to HTTP
	}
	if rs.defaultHost != "" {
		if cert, err := s.cfg.Keys.Certificate(&tls.ClientHelloInfo{ServerName: rs.defaultHost}); cert != nil {
			return cert, err
		}
	}
	return temporary()
}

// temporary returns a self-signed certificate that is valid for no host. Its key never leaves this process.
var temporary = sync.OnceValues(func() (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make a temporary key: %w", err)
	}
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "temporary certificate"},
		DNSNames:    []string{"temporary.invalid"},
		NotBefore:   time.Now().AddDate(0, 0, -1),
		NotAfter:    time.Now().AddDate(10, 0, 0),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("make a temporary certificate: %w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
})
