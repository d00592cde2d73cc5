package traffic

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// A client of limitedStack regains one request in each rateInterval.
const rateBurst, rateInterval = 100, time.Hour / rateBurst

// limitedStack takes the mounts with the machine's programs.
const limitedStack = `services:
  web:
    image: ` + images.Site + `
    stop_grace_period: 0s
    volumes: [%s]
    deploy: {placement: {constraints: [node.role == worker]}, update_config: {monitor: 1ms}}
    x-web: limited.test:8080,rate=100/h
`

// rateLimit: through a worker without the keys, one client exceeds the limit while the service is updated. Another
// client loses no request, and the service's own task is exempt.
func (s *sites) rateLimit(t *testing.T) {
	file := s.write(t, "limited.yaml", fmt.Sprintf(limitedStack, programMounts()))
	s.On(t, 1, "deploy", "--wait", "--resolve-image", "never", "--compose-file", file, "limited")
	defer s.On(t, 1, "service", "rm", "limited_web")
	s.curl(t, 2, "https\n200 2", "https://limited.test:8343/who")

	greedy, modest := s.limitedClient(t, "127.0.0.10"), s.limitedClient(t, "127.0.0.11")
	began, got := time.Now(), map[string]int{}
	for range rateBurst {
		got[greedy()]++
	}
	updating, done := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer done()
	clients.Go(func() {
		for pace := time.Tick(10 * time.Millisecond); updating.Err() == nil; <-pace {
			got[greedy()]++
		}
	})
	clients.Go(func() {
		pace := time.Tick(100 * time.Millisecond)
		for i := 0; i < rateBurst-1 && updating.Err() == nil; i++ {
			if status := modest(); status != "200 OK" {
				t.Errorf("request %d of the other client: %s", i, status)
			}
			<-pace
		}
	})
	s.On(t, 1, "service", "update", "--force", "limited_web")
	done()
	clients.Wait()
	got[greedy()]++
	most := rateBurst + int(time.Since(began)/rateInterval)
	if n := got["200 OK"]; n < rateBurst || n > most || got["429 Too Many Requests"] == 0 || len(got) != 2 {
		t.Errorf("the greedy client has got %v, want %d to %d times 200, and otherwise 429", got, rateBurst, most)
	}
	if status := modest(); status != "200 OK" {
		t.Errorf("the other client after the update: %s", status)
	}

	out := s.On(t, 1, "exec", "limited_web", "/usr/bin/curl", "--silent", "--show-error", "--insecure",
		fmt.Sprintf("https://limited.test/who?[1-%d]", 2*rateBurst))
	if n := strings.Count(out, " https\n"); n != 2*rateBurst {
		t.Errorf("the site has answered %d requests of its own task:\n%s", n, out)
	}
	lab.Eventually(t, time.Minute, "the hint about a proxy", func() error {
		if out := s.On(t, 1, "status"); !strings.Contains(out, "limited.test that seem to come through a proxy") {
			return fmt.Errorf("status says\n%s", out)
		}
		return nil
	})
}

// limitedClient returns a function that sends a request from an address through the worker, and returns the status. The
// request claims to come from another address each time.
func (s *sites) limitedClient(t *testing.T, from string) func() string {
	transport := lab.SiteTransport(2, s.secure, true)
	transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		return dialer.DialContext(ctx, network, net.JoinHostPort(lab.Addr(2), lab.HTTPSPort))
	}
	t.Cleanup(transport.CloseIdleConnections)
	client := &http.Client{Transport: transport, Timeout: time.Minute}
	var claimed byte
	return func() string {
		claimed++
		req, _ := http.NewRequest(http.MethodGet, "https://limited.test:8343/who", nil)
		req.Header.Set("X-Forwarded-For", fmt.Sprint("192.0.2.", claimed))
		resp, err := client.Do(req)
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		_, _ = io.Copy(io.Discard, resp.Body)
		if resp.StatusCode == http.StatusTooManyRequests && resp.Header.Get("Retry-After") == "" {
			return "429 without Retry-After"
		}
		return resp.Status
	}
}
