package manual

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/meshswarm/meshswarm/agent/site/acmetest"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// The servers that the machines reach by HTTPS, at the laptop's address. httptest's certificate covers these names.
const (
	acmeHost = "acme.example.com"
	s3Host   = "s3.example.com"
)

// internet stands in for what a public site with off-site backups needs: a CA, and an S3 bucket.
type internet struct {
	hosts *lab.Hosts
	ca    *acmetest.CA
	// directory is the CA's URL for the machines.
	directory string
	// account has pairs of a placeholder on the page and its value for the bucket.
	account []string
}

// newInternet starts the servers, and has the machines resolve their names and trust their certificates.
func newInternet(t *testing.T, hosts *lab.Hosts) *internet {
	t.Helper()
	file, _ := snapshottest.S3(t)
	s3 := map[string]string{}
	for line := range strings.FieldsSeq(file) {
		key, value, _ := strings.Cut(line, "=")
		s3[key] = value
	}
	ca := acmetest.New(t, acmetest.Options{HTTPPort: forward(t, hosts, "80"), TLSPort: forward(t, hosts, "443")})
	acme, bucket := parseURL(t, ca.Directory), parseURL(t, s3["endpoint"])
	serveHTTPS(t, hosts, ca.ServerPEM, map[string]*url.URL{acmeHost: acme, s3Host: bucket})
	for _, h := range append([]*lab.Host{hosts.Laptop}, hosts.Servers...) {
		h.AppendToEtc(t, "hosts", fmt.Sprintln(lab.LaptopAddr, acmeHost, s3Host))
		h.AppendToEtc(t, "ssl/certs/ca-certificates.crt", string(ca.ServerPEM)+string(ca.RootPEM))
	}
	return &internet{
		hosts:     hosts,
		ca:        ca,
		directory: "https://" + acmeHost + acme.Path,
		account: []string{
			"YOUR-BUCKET", s3["bucket"], "YOUR-KEY-ID", s3["access-key-id"], "YOUR-SECRET-KEY", s3["secret-access-key"],
		},
	}
}

// point makes a domain lead to all servers, for the laptop and the CA, and has the swarm ask that CA.
func (n *internet) point(t *testing.T, domain string) {
	t.Helper()
	n.ca.Point(domain, "127.0.0.1") // where forward listens
	for _, h := range n.hosts.Servers {
		n.hosts.Laptop.AppendToEtc(t, "hosts", fmt.Sprintln(h.Addr, domain))
	}
	n.hosts.Laptop.Must(t, "meshswarm swarm update --acme-directory "+n.directory)
}

// serveHTTPS passes the machines' requests to servers in the test's own network, by their host names.
func serveHTTPS(t *testing.T, hosts *lab.Hosts, trusted []byte, servers map[string]*url.URL) {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(trusted)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableCompression: true}
	quiet := log.New(io.Discard, "", 0) // machines are switched off in the middle of requests
	proxy := &httputil.ReverseProxy{Transport: transport, ErrorLog: quiet, Rewrite: func(r *httputil.ProxyRequest) {
		if to := servers[r.In.Host]; to != nil {
			r.Out.URL.Scheme, r.Out.URL.Host = to.Scheme, to.Host // the Host header stays, because it is signed
		}
	}}
	server := &httptest.Server{Listener: listen(t, hosts, "443"), Config: &http.Server{Handler: proxy, ErrorLog: quiet}}
	server.StartTLS()
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
		transport.CloseIdleConnections()
	})
}

// forward returns a loopback port of the test's own network that leads to a port of the servers, in turn.
func forward(t *testing.T, hosts *lab.Hosts, port string) int {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		all.Wait()
	})
	all.Go(func() {
		for i := 0; ; i++ {
			client, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() {
				defer client.Close()
				addr := net.JoinHostPort(hosts.Servers[i%len(hosts.Servers)].Addr, port)
				server, err := hosts.Dial(t.Context(), 0, "tcp", addr)
				if err != nil {
					return
				}
				defer context.AfterFunc(t.Context(), func() { server.Close() })()
				all.Go(func() {
					io.Copy(server, client)
					server.Close()
				})
				io.Copy(client, server)
			})
		}
	})
	return l.Addr().(*net.TCPAddr).Port
}

func parseURL(t *testing.T, text string) *url.URL {
	t.Helper()
	u, err := url.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return u
}
