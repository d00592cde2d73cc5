// Package cfssltest is a small CA for tests, with the HTTPS API of CFSSL's server
// (POST /api/v1/cfssl/sign).
package cfssltest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/secrets/cfssl"
)

// Server signs with the key of its CA until the test ends.
type Server struct {
	// URL is for requests. CertPEM and KeyPEM are the CA's.
	URL             string
	CertPEM, KeyPEM []byte

	cert *x509.Certificate
	key  crypto.Signer
	addr string

	mu     sync.Mutex
	server *httptest.Server
	// clients are the names of all clients so far, "" for one without a certificate.
	clients []string
	// profile changes a certificate before it is signed. Without it, the result is that of CFSSL's default profile.
	profile func(*x509.Certificate)
}

// New starts a server on 127.0.0.1 with a new CA.
func New(t testing.TB) *Server {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	root := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "outside", Organization: []string{"Example"}},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(5 * 365 * 24 * time.Hour),
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{
		key: key, addr: "127.0.0.1:0",
		CertPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		KeyPEM:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	}
	if s.cert, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	s.Start(t)
	t.Cleanup(s.Stop)
	return s
}

// Start starts the server again, at the same address.
func (s *Server) Start(t testing.TB) {
	t.Helper()
	own, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := s.issue(&x509.Certificate{
		Subject: pkix.Name{
			CommonName: "signer",
		}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, own.Public())
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", s.addr)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /api/v1/cfssl/sign", s.sign)
	server := httptest.NewUnstartedServer(mux)
	_ = server.Listener.Close()
	server.Listener = ln
	server.TLS = &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: own}},
		ClientAuth:   tls.RequestClientCert,
	}
	server.StartTLS()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.server, s.addr = server, ln.Addr().String()
	s.URL = "https://" + s.addr + "/api/v1/cfssl/sign"
}

// Stop stops the server. Start starts it again with the same CA.
func (s *Server) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server != nil {
		s.server.Close()
	}
	s.server = nil
}

// Profile sets a function that changes each certificate before it is signed.
func (s *Server) Profile(change func(*x509.Certificate)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.profile = change
}

// Clients returns the names of all clients so far, "" for one without a certificate.
func (s *Server) Clients() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string(nil), s.clients...)
}

func (s *Server) issue(template *x509.Certificate, public crypto.PublicKey) ([]byte, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		return nil, err
	}
	template.SerialNumber = serial
	template.NotBefore = time.Now().Add(-5 * time.Minute)
	template.NotAfter = time.Now().Add(365 * 24 * time.Hour)
	return x509.CreateCertificate(rand.Reader, template, s.cert, public, s.key)
}

func (s *Server) sign(w http.ResponseWriter, r *http.Request) {
	cert, err := s.answer(r)
	out := map[string]any{"success": err == nil, "errors": []any{}, "messages": []any{}, "result": nil}
	if err != nil {
		out["errors"] = []any{map[string]any{"code": 400, "message": err.Error()}}
		w.WriteHeader(http.StatusBadRequest)
	} else {
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
		out["result"] = map[string]string{"certificate": string(text)}
	}
	_ = json.NewEncoder(w).Encode(out)
}

func (s *Server) answer(r *http.Request) ([]byte, error) {
	var req cfssl.Request
	if err := json.NewDecoder(r.Body).Decode(&req); err != nil {
		return nil, err
	}
	block, _ := pem.Decode([]byte(req.CSR))
	if block == nil {
		return nil, fmt.Errorf("no certificate request")
	}
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return nil, err
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		RawSubject: csr.RawSubject,
		DNSNames:   req.Hosts,
		KeyUsage:   x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment,
		ExtKeyUsage: []x509.ExtKeyUsage{
			x509.ExtKeyUsageServerAuth,
			x509.ExtKeyUsageClientAuth,
		}, BasicConstraintsValid: true,
	}
	if sub := req.Subject; sub != nil {
		template.RawSubject, template.Subject = nil, pkix.Name{CommonName: sub.CN}
		for _, n := range sub.Names {
			template.Subject.Organization = append(template.Subject.Organization, n.O)
			template.Subject.OrganizationalUnit = append(template.Subject.OrganizationalUnit, n.OU)
		}
	}
	if req.Profile == cfssl.ProfileCA { // the endpoint does not read extensions
		template.IsCA = true
		template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
		template.ExtKeyUsage = nil
	}
	client := ""
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		client = r.TLS.PeerCertificates[0].Subject.CommonName
	}
	s.mu.Lock()
	s.clients = append(s.clients, client)
	if s.profile != nil {
		s.profile(template)
	}
	s.mu.Unlock()
	return s.issue(template, csr.PublicKey)
}
