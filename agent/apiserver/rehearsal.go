package apiserver

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// rehearsalPulse is the time between the empty lines that keep proxies from closing the connection of a rehearsal.
const rehearsalPulse = 15 * time.Second

// verifyBackups answers api.RouteVerifyBackups on the leader.
func (s *Server) verifyBackups(ctx context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	c, _, err := s.backend.View()
	if err != nil {
		return err
	}
	m, _ := s.cfg.Member()
	if m.Verifier == nil {
		return apierr.Unavailable("this node is in no swarm")
	}
	var mu sync.Mutex
	var begun bool
	send := func(e api.RehearsalEvent) {
		mu.Lock()
		defer mu.Unlock()
		begun = true
		w.Header().Set("Content-Type", "application/x-ndjson")
		_ = json.NewEncoder(w).Encode(e) // ctx ends with the connection
		_ = http.NewResponseController(w).Flush()
	}
	pulse, stop := context.WithCancel(ctx)
	var pulsing sync.WaitGroup
	pulsing.Go(func() {
		for ctxtime.Sleep(pulse, rehearsalPulse) == nil {
			send(api.RehearsalEvent{})
		}
	})
	report, err := m.Verifier.Verify(ctx, c, func(text string) { send(api.RehearsalEvent{Progress: text}) })
	stop()
	pulsing.Wait()
	switch {
	case err == nil:
		send(api.RehearsalEvent{Report: &report})
	case begun:
		send(api.RehearsalEvent{Err: err.Error()})
	default:
		return err
	}
	return nil
}

// serveRehearse answers api.RouteNodeRehearse.
func (s *Server) serveRehearse(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	m, _ := s.cfg.Member()
	if m.Rehearse == nil {
		return apierr.Unavailable("this node is in no swarm")
	}
	return m.Rehearse(ctx, w, r)
}
