package dispatch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// Heartbeats cost the leader time for each node, so a large swarm stretches their period and its timeouts by a whole
// factor. The leader tells each node that factor.

const (
	// nodesPerStretch is how many nodes raise the factor by one.
	nodesPerStretch = 250
	// maxStretch keeps the timeout below MaxSilence. It also keeps the period below DefaultTimeout, so that the two
	// sides need not change the factor at the same moment, and below the silence after which package rpc sends pings.
	maxStretch = 3
)

// stretch is that factor. The zero value is 1. Safe for concurrent use.
type stretch struct{ extra atomic.Int64 }

func (s *stretch) factor() int    { return 1 + int(s.extra.Load()) }
func (s *stretch) set(factor int) { s.extra.Store(int64(min(max(factor, 1), maxStretch) - 1)) }

// of returns d, stretched.
func (s *stretch) of(d time.Duration) time.Duration { return time.Duration(s.factor()) * d }

// countNodes records how many nodes the swarm has.
func (t *term) countNodes(n int) {
	t.nodes = n
	t.stretch.set((n + nodesPerStretch - 1) / nodesPerStretch)
}

// period is the longest time between two messages of a healthy node.
func (t *term) period() time.Duration { return t.stretch.of(t.cfg.Period) }

// sendHeartbeats sends a heartbeat after each period without a message, also while the sender waits for other sessions
// or for the store: on a busy manager that can take longer than a node's timeout.
func (s *session) sendHeartbeats(ctx context.Context) error {
	for {
		wait, err := s.beat()
		if err != nil {
			return err
		}
		if ctxtime.Sleep(ctx, wait) != nil {
			return context.Cause(ctx)
		}
	}
}

// beat sends a new factor, or a heartbeat if one is due. It returns when to call it again.
func (s *session) beat() (wait time.Duration, err error) {
	select {
	case s.sending <- struct{}{}:
		defer func() { <-s.sending }()
	default:
		return s.term.cfg.Period, nil // a message is being sent
	}
	factor := s.term.stretch.factor()
	wait = s.sentStretch.of(s.term.cfg.Period) - time.Since(s.sentAt)
	switch {
	case factor != s.sentStretch.factor():
		s.sentStretch.set(factor)
		err = s.stream.Send(downMessage{Stretch: factor})
	case wait > 0:
		return wait, nil
	default:
		err = s.stream.Send(nil)
	}
	s.sentAt = time.Now()
	return s.sentStretch.of(s.term.cfg.Period), err
}
