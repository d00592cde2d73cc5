package apiserver

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/node/listen"
)

// ownLoopback is an address that no other package listens at, so that a port that a test has freed there stays free.
const ownLoopback = "127.94.66.1"

// testCerts creates a directory with a CA and a certificate for ownLoopback that is valid for both sides.
func testCerts(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	write := func(name, kind string, der []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}),
			0o600); err != nil {
			t.Fatal(err)
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	authority := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	leaf := &x509.Certificate{
		SerialNumber: big.NewInt(2), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.ParseIP(ownLoopback)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for name, c := range map[string]*x509.Certificate{"ca.pem": authority, "cert.pem": leaf} {
		der, err := x509.CreateCertificate(rand.Reader, c, authority, &key.PublicKey, key)
		if err != nil {
			t.Fatal(err)
		}
		write(name, "CERTIFICATE", der)
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	write("key.pem", "EC PRIVATE KEY", der)
	return dir
}

func TestTCP(t *testing.T) {
	certs, others := testCerts(t), testCerts(t)
	free, err := net.Listen("tcp", ownLoopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	addr := free.Addr().String()
	free.Close()
	start(t, Config{Node: managerNode(newFakeCluster(t)), TCP: listen.TCP{Addr: addr, Certs: certs}})
	file := func(dir, name string) string { return filepath.Join(dir, name) }
	c, err := client.NewClientWithOpts(client.WithHost("tcp://"+addr),
		client.WithTLSClientConfig(file(certs, "ca.pem"), file(certs, "cert.pem"), file(certs, "key.pem")))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if nodes, err := c.SwarmInspect(t.Context()); err != nil || nodes.ID == "" {
		t.Errorf("with a certificate: %+v, %v", nodes, err)
	}

	for _, test := range []struct {
		name, dir, host, origin string
		want                    string
	}{
		{"another authority's", others, "", "", "tls: "},
		{"no certificate", "", "", "", "tls: "},
		{"a web page", certs, "", "https://example.com", "403"},
		{"a name that was bent here", certs, "example.com:2376", "", "403"},
		{"the user", certs, "", "", "200"},
	} {
		t.Run(test.name, func(t *testing.T) {
			cfg := &tls.Config{InsecureSkipVerify: true}
			if test.dir != "" {
				cert, err := tls.LoadX509KeyPair(file(test.dir, "cert.pem"), file(test.dir, "key.pem"))
				if err != nil {
					t.Fatal(err)
				}
				cfg.Certificates = []tls.Certificate{cert}
			}
			transport := &http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true}
			req, err := http.NewRequest(http.MethodGet, "https://"+addr+"/services", nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Host = test.host
			if test.origin != "" {
				req.Header.Set("Origin", test.origin)
			}
			resp, err := transport.RoundTrip(req)
			got := ""
			if err != nil {
				got = err.Error()
			} else {
				got = resp.Status
				resp.Body.Close()
			}
			if !strings.Contains(got, test.want) {
				t.Errorf("%s, not %s", got, test.want)
			}
		})
	}
}

// TestTCPFailsClosed: without certificates there is no listener.
func TestTCPFailsClosed(t *testing.T) {
	for _, dir := range []string{"", t.TempDir()} {
		s, err := New(Config{
			Socket: filepath.Join(shortDir(t), "m.sock"),
			Node:   managerNode(newFakeCluster(t)),
			Engine: deadEngine(t),
			TCP:    listen.TCP{Addr: "127.0.0.1:0", Certs: dir},
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "cert") {
			t.Errorf("certificates in %q: %v", dir, err)
		}
	}
}

// TestTCPWaits: a restarted node serves its socket while the machine does not have the other address yet.
func TestTCPWaits(t *testing.T) {
	cfg := Config{Node: &fakeNode{}, Engine: deadEngine(t),
		TCP: listen.TCP{Addr: "192.0.2.77:2376", Certs: testCerts(t)}}
	cfg.Socket = filepath.Join(shortDir(t), "m.sock")
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "--api-addr") {
		t.Errorf("a first start: %v", err)
	}
	cfg.TCP.WaitForAddr = true
	start(t, cfg)
	if code, _, text := raw(t, cfg.Socket, "GET", "/_ping", ""); code != 200 {
		t.Errorf("%d %s", code, text)
	}
}
