package site

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// TestBurstWaitsForBusyTask: a task whose backlog is full ignores connections, so that dials time out.
func TestBurstWaitsForBusyTask(t *testing.T) {
	const dialTimeout = 2 * time.Second
	for name, tc := range map[string]struct {
		requests, answered int32
		pause              time.Duration // between two connections that the task accepts
		longest            time.Duration
	}{
		"the task works through the burst": {30, 30, time.Second, busyPatience},
		"the task hangs":                   {30, 1, time.Hour, dialPatience + dialTimeout},
		"the burst is too large":           {30, 21, 3 * time.Second, busyPatience + dialTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				backlog, began := make(chan struct{}, 1), time.Now()
				backlog <- struct{}{}
				dial := func(context.Context, netip.Addr, netip.AddrPort) (net.Conn, error) {
					select {
					case <-backlog:
						time.AfterFunc(tc.pause, func() { backlog <- struct{}{} })
						return answerOnce(), nil
					case <-time.After(dialTimeout):
						return nil, context.DeadlineExceeded
					}
				}
				s := &site{Site: &sitespec.Site{}, pool: &pool{}}
				s.pool.set([]*task{{cfg: &Config{Dial: dial}}}, false)
				var answered atomic.Int32
				var clients sync.WaitGroup
				for range tc.requests {
					clients.Go(func() {
						r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://a.test/", nil)
						if _, _, err := s.roundTrip(r, nil); err == nil {
							answered.Add(1)
						}
					})
				}
				clients.Wait()
				if took := time.Since(began); answered.Load() != tc.answered || took > tc.longest {
					t.Errorf("%d answers after %v, want %d within %v", answered.Load(), took, tc.answered, tc.longest)
				}
			})
		})
	}
}

// answerOnce returns a connection to a server that answers one request.
func answerOnce() net.Conn {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		if _, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
			_, _ = io.WriteString(server, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
		}
	}()
	return client
}
