package site

import (
	"context"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/gcpolicy"
	"github.com/meshswarm/meshswarm/internal/wakeup"
)

const (
	// tendEvery is how often the Server looks after its connections.
	tendEvery = 250 * time.Millisecond
	// restAfter is how long it does so after the last request. By then it has closed all connections to tasks.
	restAfter = poolAge + idleFor
)

// tend looks after the connections to tasks, and those of a retired Server's clients, until ctx ends.
func (s *Server) tend(ctx context.Context) {
	ballast := new(gcpolicy.Ballast)
	var active time.Time
	for ctx.Err() == nil {
		now := time.Now()
		retired, requests := s.retired.Load(), s.requests.Swap(0)
		busy := ballast.Tend(now, requests)
		if retired {
			s.clients.closeIdle(now.Add(-retiredIdle))
		}
		for _, t := range s.routes.Load().tasks {
			t.tend(now, retired)
		}
		if retired || busy || requests > 0 || s.handlers.Load() > 0 {
			active = now
		}
		s.resting.Store(now.Sub(active) > restAfter)
		// A request that has begun just now has not seen the flag.
		if !s.resting.Load() || s.requests.Load() > 0 {
			_ = ctxtime.Sleep(ctx, tendEvery)
			continue
		}
		select {
		case <-s.changed:
		case <-ctx.Done():
		}
	}
}

// countRequest ends a rest of tend. The paths to the tasks' nodes may have changed meanwhile, and the request has to
// know that before it chooses a task.
func (s *Server) countRequest(r *routes) {
	s.requests.Add(1)
	if !s.resting.Load() {
		return
	}
	for _, t := range r.tasks {
		t.notePath(s.retired.Load())
	}
	wakeup.Send(s.changed)
}
