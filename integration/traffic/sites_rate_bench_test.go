package traffic

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

const ratesMethod = `
One node serves two hosts from the same nginx task. One is a plain site. The other has a rate that refuses nothing, and
a second rate for a login form, so the node also checks the spelling of each path. The hosts share 16 connections with
HTTP/1.1 over TLS, and each has %d turns of 1,600 requests.

` + "`make bench-sites`" + ` writes this section.

With the rate limits, a request takes %.2f times the agent's CPU time, as the median of the turns.
`

const (
	// maxRateCost is how many times the CPU time of a plain site a site with rate limits may take.
	maxRateCost = 1.05
	// Each host has rateTurns in a round, with turnRequests over rateConns.
	rateTurns, turnRequests, rateConns = 20, 1600, 16
)

// BenchmarkSitesWithRates measures what the option rate costs a request that it admits.
func BenchmarkSitesWithRates(b *testing.B) {
	l := lab.New(b, 1, 1)
	l.UseWebPorts(b)
	config := fmt.Sprintf(nginxFile, "1", "back", `server { listen 8080; return 200 "hello\n"; }`)
	l.On(b, 1, "config", "create", "nginx", (&sites{dir: b.TempDir()}).write(b, "nginx.conf", config))
	l.On(b, 1, "service", "create", lab.Unwatched, "--name", "web", "--stop-grace-period", "0s", "--config", "nginx",
		"--web", "without.test:8080", "--web", "limited.test:8080,rate=1000000/s",
		"--web", "limited.test/login:8080,rate=10/m", "--entrypoint", "/usr/sbin/nginx", images.Nginx, "-c", "/nginx")
	awaitSite(b, "https://without.test:8343/")
	awaitSite(b, "https://limited.test:8343/")
	agent := &proxy{pids: l.Agents(b)}
	transport := lab.SiteTransport(1, &tls.Config{InsecureSkipVerify: true}, false)
	transport.MaxIdleConnsPerHost = rateConns
	defer transport.CloseIdleConnections()
	cost := func(host string) float64 {
		before := agent.processorTime(b)
		sendTurn(b, transport, host)
		return agent.processorTime(b) - before
	}
	cost("without.test") // it opens the connections
	var ratios []float64
	for b.Loop() {
		for range rateTurns / 2 { // each host goes first as often as the other
			first, second := cost("without.test"), cost("limited.test")
			third, fourth := cost("limited.test"), cost("without.test")
			ratios = append(ratios, second/first, third/fourth)
		}
	}
	ratio := lab.Median(ratios)
	b.Logf("the ratios of the turns: %.2f", ratios)
	if ratio > maxRateCost {
		b.Errorf("rate limits take %.2f times the CPU time, and may take %v times", ratio, maxRateCost)
	}
	putResults(b, "Sites with rate limits", fmt.Sprintf(ratesMethod, len(ratios), ratio))
}

// sendTurn sends a fixed number of requests, so that a busy machine does not change what a turn includes. All hosts
// share the connections.
func sendTurn(b *testing.B, transport *http.Transport, host string) {
	var clients errgroup.Group
	for range rateConns {
		clients.Go(func() error {
			req, _ := http.NewRequest(http.MethodGet, "https://without.test:8343/products/shoes", nil)
			req.Host = host
			for range turnRequests / rateConns {
				resp, err := transport.RoundTrip(req)
				if err != nil {
					return err
				}
				_, err = io.Copy(io.Discard, resp.Body)
				_ = resp.Body.Close()
				if err != nil || resp.StatusCode != http.StatusOK {
					return fmt.Errorf("status %d: %w", resp.StatusCode, lab.ErrOr(err))
				}
			}
			return nil
		})
	}
	if err := clients.Wait(); err != nil {
		b.Fatalf("%s: %v", host, err)
	}
}
