package lab

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/load"
)

// The ports of sites after UseWebPorts.
const (
	HTTPPort  = "8380"
	HTTPSPort = "8343"
)

// UseWebPorts configures the swarm's sites to use ports that need no privileges, and replaces Let's Encrypt with a
// loopback address that does not answer. flags are passed on to `swarm update`.
func (l *Lab) UseWebPorts(t testing.TB, flags ...string) {
	t.Helper()
	l.On(t, 1, append([]string{"swarm", "update", "--web-http-port", HTTPPort, "--web-https-port", HTTPSPort,
		"--acme-directory", "https://127.0.0.1:1/"}, flags...)...)
}

// SiteCA returns the swarm's CA for sites, as PEM and as a client configuration that trusts it. The swarm must have a
// site with a name such as *.test.
func (l *Lab) SiteCA(t testing.TB) (pem string, client *tls.Config) {
	t.Helper()
	client = &tls.Config{RootCAs: x509.NewCertPool()}
	Eventually(t, time.Minute, "the authority for sites", func() (err error) {
		pem, err = l.Run("-H", l.Socket(1), "web", "ca")
		if !client.RootCAs.AppendCertsFromPEM([]byte(pem)) {
			return fmt.Errorf("%s: %w", pem, ErrOr(err))
		}
		return nil
	})
	return pem, client
}

// SiteTransport returns a transport that connects to node i, whatever host a URL names.
func SiteTransport(i int, secure *tls.Config, http2 bool) *http.Transport {
	return &http.Transport{
		TLSClientConfig: secure.Clone(), ForceAttemptHTTP2: http2,
		// A burst leaves spare connections. The node closes one without a request after 10 s, as every server does at
		// some time, and a request that is sent at that moment fails.
		IdleConnTimeout: 5 * time.Second,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(addr)
			return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(Addr(i), port))
		},
	}
}

// LoadSite sends rate HTTPS requests a second to a site, through all nodes: in HTTP/1.1 and HTTP/2 over persistent
// connections, and a few over new ones. The HTTP/1.1 requests must not be retried, so no retry hides a failure.
func (l *Lab) LoadSite(t *testing.T, rate int, host, path string) (stop func() load.Report) {
	t.Helper()
	_, secure := l.SiteCA(t)
	return l.LoadSiteWith(t, secure, rate, host, path)
}

// LoadSiteWith is LoadSite for clients that trust another CA than the swarm's.
func (l *Lab) LoadSiteWith(t *testing.T, secure *tls.Config, rate int, host, path string) (stop func() load.Report) {
	t.Helper()
	const http1, http2 = false, true
	urls := []string{"https://" + net.JoinHostPort(host, HTTPSPort) + path}
	for i := 1; i <= l.Nodes; i++ {
		client := &http.Client{Transport: SiteTransport(i, secure, http1), Timeout: 15 * time.Second}
		Eventually(t, time.Minute, fmt.Sprint("the site at node", i), func() error {
			resp, err := client.Get(urls[0])
			if err == nil && resp.Body.Close() == nil && resp.StatusCode != http.StatusOK {
				return fmt.Errorf("status %d", resp.StatusCode)
			}
			return err
		})
		client.CloseIdleConnections()
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	reports, share := make(chan load.Report, 3*l.Nodes), rate/l.Nodes
	for i := 1; i <= l.Nodes; i++ {
		for _, c := range []load.Config{
			{Rate: share/2 + 1, KeepAlive: true, Once: true, Transport: SiteTransport(i, secure, http1)},
			{Rate: share / 2, KeepAlive: true, Transport: SiteTransport(i, secure, http2)},
			{Rate: share/50 + 1, Once: true, Transport: SiteTransport(i, secure, http1)},
		} {
			c.URLs, c.Workers = urls, 64
			c.Timeout = l.SiteTimeout
			wg.Go(func() { reports <- load.Run(ctx, c) })
		}
	}
	return func() (all load.Report) {
		cancel()
		wg.Wait()
		close(reports)
		for r := range reports {
			all = all.Add(r)
		}
		t.Log("the site:", all)
		return all
	}
}
