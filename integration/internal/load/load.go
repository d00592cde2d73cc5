// Package load sends requests to web servers at a steady rate, and reports failures. Tests use it from outside a swarm,
// and the probe in tasks.
//
// The rate does not depend on how long the responses take, up to a number of concurrent requests. Requests that could
// not be sent in time are counted as missed, not as failed.
package load

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

// Config describes a load.
type Config struct {
	// URLs get the requests in turn.
	URLs []string
	// Rate is the number of requests per second, of which up to Workers are sent concurrently.
	Rate, Workers int
	// KeepAlive lets requests share connections. Otherwise each has its own.
	KeepAlive bool
	// Timeout is that of a request; zero means 15 s.
	Timeout time.Duration
	// Once gives requests a body that cannot be read again, so that neither the client nor a proxy repeats them.
	Once bool
	// Transport is for this load alone, which changes it; nil is a plain one.
	Transport *http.Transport
}

// Report has the results of a load.
type Report struct {
	Sent, Failed, Missed int
	// Rate is how many requests were sent per second.
	Rate float64
	// Slowest is the duration of the slowest request.
	Slowest time.Duration
	// Errors has the first errors, with the time and the duration of the request.
	Errors []string
}

// maxErrors is the maximum number of errors in a report.
const maxErrors = 20

// Add combines the reports of generators that ran concurrently.
func (r Report) Add(o Report) Report {
	r.Sent += o.Sent
	r.Failed += o.Failed
	r.Missed += o.Missed
	r.Rate += o.Rate
	r.Slowest = max(r.Slowest, o.Slowest)
	r.Errors = append(append([]string(nil), r.Errors...), o.Errors...)
	return r
}

// String returns the report as a line of text.
func (r Report) String() string {
	return fmt.Sprintf("%d requests, %.0f a second, %d failed, %d not begun in time, the slowest took %v", r.Sent,
		r.Rate, r.Failed, r.Missed, r.Slowest.Round(time.Millisecond))
}

// tick is how often requests are sent: all that are due, together.
const tick = 5 * time.Millisecond

// Run sends requests until ctx ends, and returns when all responses have arrived.
func Run(ctx context.Context, c Config) Report {
	c.Timeout = cmp.Or(c.Timeout, 15*time.Second)
	transport := cmp.Or(c.Transport, &http.Transport{DialContext: (&net.Dialer{Timeout: c.Timeout}).DialContext})
	transport.DisableKeepAlives, transport.MaxIdleConnsPerHost = !c.KeepAlive, c.Workers
	g := &generator{cfg: c, client: &http.Client{Timeout: c.Timeout, Transport: transport}}
	defer g.client.CloseIdleConnections()
	due := make(chan int, c.Workers)
	var wg sync.WaitGroup
	for range c.Workers {
		wg.Go(func() {
			for i := range due {
				g.request(c.URLs[i%len(c.URLs)])
			}
		})
	}
	start := time.Now()
	begun := 0
	if c.Rate > 0 { // even a slow load has a request under way during a short change
		due <- begun
		begun++
	}
	for t := time.NewTicker(tick); ctx.Err() == nil; {
		select {
		case <-ctx.Done():
			t.Stop()
		case <-t.C:
			for want := int(time.Since(start).Seconds() * float64(c.Rate)); begun < want; begun++ {
				select {
				case due <- begun:
				default:
					g.miss()
				}
			}
		}
	}
	took := time.Since(start)
	close(due)
	wg.Wait()
	g.report.Rate = float64(g.report.Sent) / took.Seconds()
	return g.report
}

type generator struct {
	cfg    Config
	client *http.Client

	mu     sync.Mutex
	report Report
}

func (g *generator) miss() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.report.Missed++
}

func (g *generator) request(url string) {
	start := time.Now()
	err := g.get(url)
	took := time.Since(start)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.report.Sent++
	g.report.Slowest = max(g.report.Slowest, took)
	if err == nil {
		return
	}
	g.report.Failed++
	if len(g.report.Errors) < maxErrors {
		g.report.Errors = append(g.report.Errors,
			fmt.Sprintf("%s %s after %v: %v", start.Format("15:04:05.000"), url, took.Round(time.Millisecond), err))
	}
}

func (g *generator) get(url string) error {
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	if g.cfg.Once {
		req.Body, req.ContentLength = io.NopCloser(strings.NewReader("x")), 1
	}
	resp, err := g.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	n, err := io.Copy(io.Discard, resp.Body)
	switch {
	case err != nil:
		return fmt.Errorf("read response: %w", err)
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("response: %s", resp.Status)
	case n == 0:
		return fmt.Errorf("empty response")
	}
	return nil
}
